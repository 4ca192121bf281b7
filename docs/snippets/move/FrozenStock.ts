import { StateMachine } from "@effect-raft/core"
import { Stock } from "./Stock.ts"

export class FrozenStock extends StateMachine.Service<FrozenStock>()("app/Stock", {
  previous: Stock,
  without: ["Set"]
}) {}
