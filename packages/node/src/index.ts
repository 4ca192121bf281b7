/** Replicated state machines on Node.js. */
export * as Admin from "./Admin.ts"
export * as Autopilot from "./Autopilot.ts"
export * as NodeHttp from "./NodeHttp.ts"
export * as NodeLog from "./NodeLog.ts"
export * as NodeRaft from "./NodeRaft.ts"
