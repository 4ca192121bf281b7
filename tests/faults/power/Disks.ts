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
 * A thin volume: its file system has free space, but new blocks can't be stored while its pool is full. A
 * write then succeeds, and its fsync fails.
 */
export const makeThin = Effect.gen(function* () {
  const pool = yield* Command.temporaryDirectory
  const [disk, neighbour] = [`${pool}/disk`, `${pool}/neighbour`]
  yield* Effect.acquireRelease(run("mount", "-t", "tmpfs", "-o", "size=160M", "pool", pool), () =>
    Effect.orDie(run("umount", "--lazy", pool))
  )
  NodeFs.mkdirSync(disk)
  yield* run("fallocate", "-l", "128M", `${disk}.img`)
  yield* run("mkfs.ext4", "-q", "-b", "4096", "-E", "nodiscard,lazy_itable_init=0", `${disk}.img`)
  // The journal and the other structures of the file system stay allocated, and only free blocks are trimmed.
  yield* run("fallocate", "-l", "128M", `${disk}.img`)
  yield* Effect.acquireRelease(mount(disk), () => Effect.orDie(run("umount", disk)))
  yield* run("fstrim", disk)
  return {
    disk,
    fillPool: Effect.asVoid(Effect.flip(run("dd", "if=/dev/zero", `of=${neighbour}`, "bs=1M"))),
    freePool: Effect.sync(() => NodeFs.rmSync(neighbour))
  }
})

/** An ioctl that ext4 shares with XFS: afterwards, neither the page cache nor the journal is written. */
export const shutDown = (disk: string) => run("xfs_io", "-x", "-c", "shutdown", disk)

/** Empties the page cache. No process may have a file open on the disk. */
export const remount = (disk: string) => Effect.andThen(run("umount", disk), mount(disk))

/** Drops all that has not reached the disks, and mounts them again. */
export const cutPower = Effect.fnUntraced(function* (disks: ReadonlyArray<string>) {
  yield* Effect.forEach(disks, shutDown)
  yield* Effect.forEach(disks, remount)
})

/** Why this host cannot cut the power of a disk, or `undefined` if it can. */
export const findBlocker = Effect.andThen(run("xfs_io", "-V"), Effect.scoped(make)).pipe(
  Effect.match({
    onSuccess: () => undefined,
    onFailure: ({ message }) =>
      `they need Linux, root, loop devices, and the packages e2fsprogs and xfsprogs (${message.trim()})`
  })
)
