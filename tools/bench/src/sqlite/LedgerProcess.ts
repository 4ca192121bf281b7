/** A node of `Ledger`; with `MACHINE=Pairs`, of that one. */
import * as ProbedNode from "../probe/ProbedNode.ts"
import { Ledger, Pairs } from "./Ledger.ts"
import * as PowerLoss from "./PowerLoss.ts"

if (process.env["RECORD_FLUSHES"] !== undefined) PowerLoss.recordFlushes()
if (process.env["MACHINE"] === "Pairs") ProbedNode.run(Pairs)
else ProbedNode.run(Ledger)
