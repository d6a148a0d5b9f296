// The Node globals that rhea uses.

export { Buffer } from "buffer/";

export const process = { env: {}, nextTick: (task: () => void): void => queueMicrotask(task) };
