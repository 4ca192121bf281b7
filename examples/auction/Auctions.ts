import { StateMachine } from "@effect-raft/core"
import { Schema } from "effect"
import { AuctionsV0 } from "./AuctionsV0.ts"
import { Bid, Lot, LotClosed, LotId, NoSuchLot, Sale, TooLow } from "./domain.ts"

export class Banned extends Schema.TaggedError<Banned>()("Banned", {}) {}
const oldFields = { lots: Schema.HashMap(LotId, Lot), unannounced: Schema.Array(Sale) }

export class Auctions extends StateMachine.Service<Auctions>()("house/Auctions", {
  previous: AuctionsV0,
  state: Schema.Struct({ ...oldFields, banned: Schema.Array(Schema.String) }),
  migrate: (state) => ({ ...state, banned: [] }),
  commands: {
    Ban: {
      payload: { user: Schema.String },
      apply: (state, { user }) => ({ state: { ...state, banned: [...state.banned, user] } })
    },
    Bid: {
      payload: { id: LotId, bid: Bid },
      error: Schema.Union([NoSuchLot, LotClosed, TooLow, Banned]),
      apply: (state, payload, meta, previous) =>
        state.banned.includes(payload.bid.user) ? { error: new Banned() } : previous(state, payload, meta)
    }
  }
}) {}
