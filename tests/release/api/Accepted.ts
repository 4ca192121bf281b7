/**
 * The breaking changes of the public API that we intend. `declarations.api.test.ts` compares the API with
 * that of the last release, and fails unless the breaking changes that it finds are exactly those listed
 * here.
 *
 * The key is the release that the changes break, as the failing test names it. To accept a change, copy its
 * line as `.ci/run api` prints it, and give users an upgrade step (see docs/compatibility-rules.md). After a
 * release, delete the lines under the previous one.
 */
export const accepted: Readonly<Record<string, ReadonlyArray<string>>> = {
  "31f6adde3": [
    'archive/Archive.Archive.layer(node).Service.resumeSchedule() has a type argument that has changed from void to { readonly resumed: boolean; readonly stillPaused: readonly { readonly paused?: "All" | readonly string[]; readonly pausedLanes?: readonly { readonly name: string; readonly lane: string | null; }[]; readonly tasksPaused?: boolean; readonly machine: string; }[]; }',
    "core/Contract.merge(parts) has changed from Parts to Parts & NoInfer<{ readonly [At in keyof Parts]: KnownFields<Parts[At]>; }>",
    "core/Groups.Service()(definition).machine.__@unifySymbol.layerJobs(options) has changed from JobsOptions<Job> to JobsOptions<Job> & { readonly lanes?: (Lanes & CheckLanes<Lanes, Job>) | undefined; }",
    "core/Groups.Service()(definition).machine.layerJobs(options) has changed from JobsOptions<Job> to JobsOptions<Job> & { readonly lanes?: (Lanes & CheckLanes<Lanes, Job>) | undefined; }",
    'core/RaftNode.RaftNode.Service.resumeSchedule() has a type argument that has changed from void to { readonly resumed: boolean; readonly stillPaused: readonly { readonly paused?: "All" | readonly string[]; readonly pausedLanes?: readonly { readonly name: string; readonly lane: string | null; }[]; readonly tasksPaused?: boolean; readonly machine: string; }[]; }',
    'core/RaftNode.RaftNode.~effect/Effect.resumeSchedule() has a type argument that has changed from void to { readonly resumed: boolean; readonly stillPaused: readonly { readonly paused?: "All" | readonly string[]; readonly pausedLanes?: readonly { readonly name: string; readonly lane: string | null; }[]; readonly tasksPaused?: boolean; readonly machine: string; }[]; }',
    "core/StateMachine.Class.__@unifySymbol.layerJobs(options) has changed from JobsOptions<Job> to JobsOptions<Job> & { readonly lanes?: (Lanes & CheckLanes<Lanes, Job>) | undefined; }",
    "core/StateMachine.Class.layerJobs(options) has changed from JobsOptions<Job> to JobsOptions<Job> & { readonly lanes?: (Lanes & CheckLanes<Lanes, Job>) | undefined; }",
    "core/StateMachine.implement(contract) has changed from C to C & NoInfer<KnownContract<C>>",
    "core/StateMachine.implement(handlers) has a type argument that has changed from H[K] to Given",
    "core/StateMachine.implement(handlers) has a type argument that has changed from keyof NonNullable<Expected[K]> to Known",
    "core/StateMachine.implement(handlers) has changed from K to Name",
    "core/StateMachine.implement(handlers).apply() has changed from K & keyof Results to K",
    'core/StateMachine.implement(handlers).apply() has changed from nothing to Record<keyof Methods<C, "commands">, unknown>',
    "core/StateMachine.implement<>.apply() has changed from K & keyof Results to K",
    'core/StateMachine.implement<>.apply() has changed from nothing to Record<keyof Methods<C, "commands">, unknown>',
    "kv/KvMachine.KvMachine.layerJobs(options) has changed from JobsOptions<never> to JobsOptions<never> & { readonly lanes?: (Lanes & CheckLanes<Lanes, never>) | undefined; }",
    'node/Admin.Admin.resumeSchedule() has a type argument that has changed from void to Partial<{ readonly resumed: boolean; readonly stillPaused: readonly { readonly paused?: "All" | readonly string[]; readonly pausedLanes?: readonly { readonly name: string; readonly lane: string | null; }[]; readonly tasksPaused?: boolean; readonly machine: string; }[]; }>',
    'node/Admin.make().resumeSchedule() has a type argument that has changed from void to Partial<{ readonly resumed: boolean; readonly stillPaused: readonly { readonly paused?: "All" | readonly string[]; readonly pausedLanes?: readonly { readonly name: string; readonly lane: string | null; }[]; readonly tasksPaused?: boolean; readonly machine: string; }[]; }>',
    "sqlite/SqlMachine.implement(contract) has changed from C to C & NoInfer<KnownContract<C>>",
    "sqlite/SqlMachine.implement(handlers).apply() has changed from K & keyof Results to K",
    'sqlite/SqlMachine.implement(handlers).apply() has changed from nothing to Record<keyof Methods<C, "commands">, unknown>',
    "testing/RaftTest.make() has a type argument that has changed from nothing to R",
    "workflows.ClusterMachine.layerJobs(options) has changed from JobsOptions<never> to JobsOptions<never> & { readonly lanes?: (Lanes & CheckLanes<Lanes, never>) | undefined; }"
  ]
}
