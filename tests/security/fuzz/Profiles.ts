/** A machine beside the shop, whose own payloads cannot nest or hold a bigint. */
import * as MachineHttp from "@effect-raft/web/MachineHttp"
import * as StateMachine from "@effect-raft/core/StateMachine"
import * as Schema from "effect/Schema"
import * as HttpApi from "effect/http-api/HttpApi"

type Tree = ReadonlyArray<Tree>
const Tree: Schema.Codec<Tree> = Schema.Array(Schema.suspend(() => Tree))

const Profile = Schema.Struct({
  settings: Schema.optionalKey(Schema.Json),
  folders: Schema.optionalKey(Tree),
  points: Schema.optionalKey(Schema.BigInt)
})

const measure = ({ settings = null }: typeof Profile.Type) => JSON.stringify(settings).length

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

export const contract = {
  commands: { Save: { payload: Profile, success: Schema.Int } },
  queries: { Measure: { payload: Profile, success: Schema.Int } }
}

export const Api = HttpApi.make("profiles").add(MachineHttp.group("profiles", contract))
