/** A node of `Seats`. */
import * as ProbedNode from "../probe/ProbedNode.ts"
import { Seats } from "./Seats.ts"

ProbedNode.run(Seats)
