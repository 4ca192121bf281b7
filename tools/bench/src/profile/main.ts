/**
 * The entry point of `pnpm run profile`, which shows where the CPU time of an operation goes. The command is
 * in `ProfileCli.ts`.
 */
import * as NodeRuntime from "@effect/platform-node/NodeRuntime"
import * as NodeServices from "@effect/platform-node/NodeServices"
import * as Effect from "effect/Effect"
import * as ProfileCli from "./ProfileCli.ts"

ProfileCli.run(process.argv.slice(2)).pipe(Effect.provide(NodeServices.layer), NodeRuntime.runMain)
