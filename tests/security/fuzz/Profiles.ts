/**
 * A state machine whose payloads can be deeply nested or contain a huge bigint. Such values can overflow the
 * stack or take long to convert. The example shop's payloads allow neither, so `shop-node.ts` runs this state
 * machine as well.
 */
import * as MachineHttp from "@effect-raft/web/MachineHttp"
import * as StateMachine from "@effect-raft/core/StateMachine"
import * as Schema from "effect/Schema"
import * as HttpApi from "effect/http-api/HttpApi"

type Tree = ReadonlyArray<Tree>
const Tree: Schema.Codec<Tree> = Schema.Array(Schema.suspend(() => Tree))

/** `settings` and `folders` can both nest: one as any JSON, and one through a recursive Schema. */
const Profile = Schema.Struct({
  settings: Schema.optionalKey(Schema.Json),
  folders: Schema.optionalKey(Tree),
  points: Schema.optionalKey(Schema.BigInt)
})

/** Walks through all of the settings, as a handler that trusts its payload might do. */
const measure = ({ settings = null }: typeof Profile.Type) => JSON.stringify(settings).length

/** Stores one profile. Anyone may call both methods, which return the length of the settings as JSON. */
export class Profiles extends StateMachine.Service<Profiles>()("test/Profiles", {
  state: Profile,
  initial: {},
  commands: {
    Save: {
      payload: Profile,
      success: Schema.Int,
      allow: () => true,
      apply: (_, profile) => ({ state: profile, success: measure(profile) })
    }
  },
  queries: {
    Measure: {
      payload: Profile,
      success: Schema.Int,
      allow: () => true,
      read: (_, profile) => measure(profile)
    }
  }
}) {}

/** The methods that can be called over the web. */
export const contract = {
  commands: { Save: { payload: Profile, success: Schema.Int } },
  queries: { Measure: { payload: Profile, success: Schema.Int } }
}

/** The routes for these methods, below `/profiles`. */
export const Api = HttpApi.make("profiles").add(MachineHttp.group("profiles", contract))
