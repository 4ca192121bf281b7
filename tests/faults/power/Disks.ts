/** Disks whose power can be cut: ext4 file systems on loop devices. */
import { execFileSync } from "node:child_process"
import * as NodeFs from "node:fs"
import * as Effect from "effect/Effect"
import * as Command from "../../support/Command.ts"

/** The image is sparse, so it takes only the space that is written. */
const sizeBytes = 2 * 1024 ** 3

const run = (program: string, ...args: ReadonlyArray<string>) =>
  Effect.try({
    try: () => void execFileSync(program, args, { stdio: "pipe" }),
    catch: (error) => error as Error
  })

const mount = (disk: string) => run("mount", "-o", "loop", `${disk}.img`, disk)

/** Mounts an empty disk until the scope closes, and returns its directory. */
export const make = Effect.gen(function* () {
  const disk = `${yield* Command.temporaryDirectory}/disk`
  NodeFs.mkdirSync(disk)
  NodeFs.writeFileSync(`${disk}.img`, "")
  NodeFs.truncateSync(`${disk}.img`, sizeBytes)
  yield* run("mkfs.ext4", "-q", `${disk}.img`)
  yield* Effect.acquireRelease(mount(disk), () => Effect.orDie(run("umount", disk)))
  return disk
})

/**
 * Drops all that has not reached the disks, and mounts them again. No process may have a file open on them.
 * `shutdown` is an ioctl that ext4 shares with XFS: afterwards, neither the page cache nor the journal is
 * written.
 */
export const cutPower = Effect.fnUntraced(function* (disks: ReadonlyArray<string>) {
  for (const disk of disks) yield* run("xfs_io", "-x", "-c", "shutdown", disk)
  for (const disk of disks) yield* Effect.andThen(run("umount", disk), mount(disk))
})

/** Why this host cannot cut the power of a disk, or `undefined` if it can. */
export const findObstacle = Effect.andThen(run("xfs_io", "-V"), Effect.scoped(make)).pipe(
  Effect.match({
    onSuccess: () => undefined,
    onFailure: ({ message }) =>
      `they need Linux, root, loop devices, and the packages e2fsprogs and xfsprogs (${message.trim()})`
  })
)
