// The login form. The password stays in the page's memory, for reconnecting.

import type { VNode } from "preact";
import type { Network } from "../model/network";

export function Login({ network }: { network: Network }): VNode {
  const submit = (event: SubmitEvent): void => {
    event.preventDefault();
    const form = new FormData(event.currentTarget as HTMLFormElement);
    network.connect({ username: String(form.get("username")), password: String(form.get("password")) });
  };
  return (
    <form class="card login" onSubmit={submit}>
      <h1 class="brand">
        <img src="icon.svg" alt="" /> Ringway
      </h1>
      <span class="muted">Sign in to the router at {location.host}</span>
      <label>
        User <input name="username" autocomplete="username" required />
      </label>
      <label>
        Password <input name="password" type="password" autocomplete="current-password" required />
      </label>
      {!isSecureContext && (
        <p class="notice warn">This connection is not encrypted. Others on the network can read the password.</p>
      )}
      {network.refusal && (
        <p class="notice bad" role="alert">
          {network.refusal}
        </p>
      )}
      <button type="submit" disabled={network.user !== undefined}>
        Sign in
      </button>
      {network.isPasswordOptional && (
        <button type="button" onClick={() => network.connect()}>
          Continue without a password
        </button>
      )}
    </form>
  );
}
