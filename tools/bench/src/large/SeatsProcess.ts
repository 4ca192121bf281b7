/**
 * The entry point of a process that runs one node of the `Seats` state machine. The scenarios `LargeState`
 * and `StartCheck` spawn it. `ProbedNode` reads the arguments, and reports measurements to the parent
 * process.
 */
import * as ProbedNode from "../probe/ProbedNode.ts"
import { Seats } from "./Seats.ts"

ProbedNode.run(Seats)
