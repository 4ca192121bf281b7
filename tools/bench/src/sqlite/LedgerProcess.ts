/** A node of `Ledger`. */
import * as ProbedNode from "../probe/ProbedNode.ts"
import { Ledger } from "./Ledger.ts"
import * as PowerLoss from "./PowerLoss.ts"

if (process.env["RECORD_FLUSHES"] !== undefined) PowerLoss.recordFlushes()
ProbedNode.run(Ledger)
