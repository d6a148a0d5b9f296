//! `ringway passwd`, and what `--check` says about users and policy.

use super::*;
use std::os::unix::fs::PermissionsExt;

#[test]
fn concurrent_edits_all_apply_and_the_file_stays_private() {
    let files = &Files::with_users(&[]);
    std::thread::scope(|scope| {
        for name in ["a", "b", "c", "d"] {
            scope.spawn(move || files.passwd(&[name], PASSWORD).unwrap());
        }
    });
    let mode = || std::fs::metadata(files.path("users")).unwrap().permissions().mode() & 0o777;
    assert_eq!(mode(), 0o600);
    std::fs::set_permissions(files.path("users"), PermissionsExt::from_mode(0o640)).unwrap();
    files.passwd(&["--delete", "b"], "").unwrap();
    assert_eq!((files.passwd(&["--list"], "").unwrap().as_str(), mode()), ("a\nc\nd\n", 0o640));
    assert!(!std::fs::read_to_string(files.path("users")).unwrap().contains(PASSWORD));
}

#[test]
fn bad_input_leaves_the_file_unchanged() {
    let files = Files::with_users(&["ann"]);
    let read = || std::fs::read_to_string(files.path("users")).unwrap();
    let before = read();
    assert_fails(files.passwd(&["ann"], "\n"), "must not be empty");
    assert_fails(files.passwd(&["ann"], &"x".repeat(5000)), "longer than");
    assert_fails(files.passwd(&["a\nb"], PASSWORD), "control characters");
    assert_fails(files.passwd(&["anonymous"], PASSWORD), "reserved");
    assert_fails(files.passwd(&["--delete", "bob"], ""), "no user");
    assert_fails(files.passwd(&["ann", "--iterations", "1"], PASSWORD), "4096");
    assert_eq!(read(), before);
    for (text, error) in
        [(before.replace("\"version\": 1", "\"version\": 2"), "version 2"), ("notes".into(), "not a users file")]
    {
        files.write("users", &text);
        assert_fails(files.passwd(&["bob"], PASSWORD), error);
        assert_fails(files.check(&section("router", &files.setting())), error);
        assert_eq!(read(), text);
    }
}

#[test]
fn an_invalid_policy_prevents_the_start() {
    let files = Files::with_users(&[]);
    for (changes, error) in [
        (json!({"maxSender": 1}), "did you mean 'maxSenders'"),
        (json!({"sourcePattern": "a.#"}), "not both"),
        (json!({"targets": "${user}.${user}"}), "more than once"),
        (json!({"targets": null, "targetPattern": "a.${user}.b"}), "start or the end"),
        (json!({"remoteHosts": "127.0.0.9-127.0.0.1"}), "LOW-HIGH"),
        (json!({"remoteHosts": "127.0.0.0/8"}), "LOW-HIGH"),
    ] {
        assert_fails(files.check(&(policy("") + &vhost("v", "", everybody(changes)))), error);
    }
    assert_fails(files.check(&(policy("") + &vhost("v", "aliases: admin", everybody(json!({}))))), "conflicts");
    assert_fails(files.check(&policy(&format!("policyDir: {}", files.path("missing")))), "policyDir");
    files.write("broken.json", "[[\"vhost\",");
    assert_fails(files.check(&policy(&format!("policyDir: {}", files.path("")))), "broken.json:1");
    assert!(files.check(&vhost("v", "", everybody(json!({})))).unwrap().contains("not enforced"));
}

#[test]
fn syntax_errors_do_not_quote_passwords() {
    let text = format!("connector {{\nsaslPassword={PASSWORD}\n}}\npassword: {PASSWORD}\npassword {PASSWORD}\n");
    let errors = Files::with_users(&[]).check(&text).unwrap_err();
    assert!(errors.matches("assword…").count() == 3 && !errors.contains(PASSWORD), "{errors}");
}

#[test]
fn likely_mistakes_in_a_policy_are_reported() {
    let files = Files::with_users(&[]);
    let check = |name, group| files.check(&(policy("") + &vhost(name, "", everybody(group)))).unwrap();
    let warnings = ["only variable is ${user}", "use targetPattern", "no vhost '$default'"];
    let mistaken = check("default", json!({"sources": "a.${usr}", "targets": "a.*.b"}));
    let correct = check("shop", json!({"sources": "a.${user}*", "targets": null, "targetPattern": "a.*.b"}));
    assert!(warnings.iter().all(|text| mistaken.contains(text) && !correct.contains(text)), "{mistaken}{correct}");
    assert_fails(files.check("vhost {\nhostname: v\ngroups: {\n# comment\n\"a\" {}\n}\n}\n"), "at line 5");
}
