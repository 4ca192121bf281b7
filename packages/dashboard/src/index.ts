/** The public modules of the dashboard, one namespace each. */
export * as Contract from "./internal/Contract.ts"
export * as Dashboard from "./Dashboard.ts"
