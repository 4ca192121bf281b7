/** `effect-raft import`: copies the data of an etcd cluster into a backup file. */
import * as EtcdClient from "@effect-raft/etcd/EtcdClient"
import * as EtcdImport from "@effect-raft/etcd/EtcdImport"
import * as Clock from "effect/Clock"
import * as Console from "effect/Console"
import * as Effect from "effect/Effect"
import * as Redacted from "effect/Redacted"
import * as Argument from "effect/cli/Argument"
import * as Command from "effect/cli/Command"
import * as Flag from "effect/cli/Flag"
import * as BackupFile from "../client/BackupFile.ts"
import { fail, misuse } from "../client/ExitCode.ts"
import * as Flags from "../client/Flags.ts"
import * as TlsFlags from "../client/TlsFlags.ts"
import * as UserFlag from "../client/UserFlag.ts"

const flags = {
  endpoint: Flag.String("from-etcd").pipe(
    Flag.withMetavar("ENDPOINT"),
    Flag.withDescription("The client URL of one member, such as http://127.0.0.1:2379")
  ),
  tls: TlsFlags.flags("This client's"),
  user: UserFlag.flag,
  json: Flags.json('Print {"file":FILE,"revision":N,"keys":N,"bytes":N,"leases":N}'),
  file: Argument.String("file").pipe(
    Argument.withDescription("The new backup; it must not exist. etcd.backup by default"),
    Argument.withDefault("etcd.backup")
  )
}

/** Prints at most one line a second. */
const makeProgress = () => {
  let printedMillis = -Infinity
  return Effect.fnUntraced(function* ({ bytes, keys, revision, totalKeys }: EtcdImport.Progress) {
    const nowMillis = yield* Clock.currentTimeMillis
    if (nowMillis - printedMillis < 1000 && keys < totalKeys) return
    printedMillis = nowMillis
    yield* Console.error(
      `read ${keys} of ${totalKeys} keys at revision ${revision}, ${(bytes / 2 ** 20).toFixed(1)} MiB`
    )
  })
}

const signIn = Effect.fnUntraced(function* (etcd: EtcdClient.EtcdClient, user: UserFlag.User) {
  const password = Redacted.value(yield* UserFlag.passwordOf(user))
  const { token } = yield* Effect.mapError(
    etcd.call("Authenticate", { name: user.name, password }),
    ({ message }) => fail(`Cannot authenticate at etcd: ${message}`)
  )
  yield* Console.error(
    "Users and roles are not copied: add them to the new cluster, and enable its authentication"
  )
  return { token }
})

export const importCommand = Command.make(
  "import",
  flags,
  Effect.fnUntraced(function* ({ endpoint, file, json, user, ...input }) {
    const tls = yield* TlsFlags.requireFiles(input.tls)
    yield* BackupFile.refuseOverwriting(file)
    const etcd = yield* Effect.mapError(EtcdClient.make({ endpoint, tls, timeout: "1 minute" }), (error) =>
      misuse(error._tag === "InvalidOptions" ? `--from-etcd: ${error.detail}` : error.message)
    )
    const metadata = user === undefined ? {} : yield* signIn(etcd, user)
    const { backup, bytes, keys, leases, revision } = yield* Effect.mapError(
      EtcdImport.read(etcd, { metadata, onProgress: makeProgress() }),
      ({ message }) =>
        fail(
          `${message}. Nothing was written${message.includes("user name is empty") ? ". Give --user" : ""}`
        )
    )
    yield* BackupFile.write(file, backup)
    yield* Console.log(
      json
        ? JSON.stringify({ file, revision, keys, bytes, leases })
        : [
            `imported: ${keys} keys and ${leases} leases at revision ${revision} into ${file}`,
            "next: restore the file for each member, and start them with --etcd:",
            `  effect-raft restore ${file} --directory DIRECTORY --node-id ID --member ID=HOST:PORT …`
          ].join("\n")
    )
  }, Effect.scoped)
).pipe(
  Command.withDescription(
    "Copy the keys and leases of an etcd cluster, at one revision, into a backup file. `effect-raft restore` makes a new cluster from " +
      "it, in which keys keep their revisions and new ones are higher. Stop the writers first: later writes are not copied. etcd is " +
      "not changed. Exit codes: 0 done; 1 etcd cannot be read, or the file cannot be written; 2 wrong usage."
  ),
  Command.withShortDescription("Copy the data of an etcd cluster into a backup")
)
