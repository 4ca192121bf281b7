/**
 * The program of one node that runs `Ledger`. The scenarios start it as a child process, with the arguments
 * that `ProbedNode.ts` describes. If `RECORD_FLUSHES` is set, the node records its fsyncs of SQLite's WAL, so
 * that a power failure can be simulated after it has been killed.
 */
import * as ProbedNode from "../probe/ProbedNode.ts"
import { Ledger } from "./Ledger.ts"
import * as PowerLoss from "./PowerLoss.ts"

if (process.env["RECORD_FLUSHES"] !== undefined) PowerLoss.recordFlushes()
ProbedNode.run(Ledger)
