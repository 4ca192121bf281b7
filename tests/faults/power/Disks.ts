/**
 * Disks whose power a test can cut, for the files named `*.power.test.ts`. Killing a process does not show
 * whether it has fsynced its data, because the kernel's page cache survives. A power cut here discards that
 * cache too.
 *
 * A disk is a real ext4 file system on a loop device. It is named by the directory at which it is mounted,
 * and its image is the file `<directory>.img`. This needs Linux and root; `findBlocker` tells whether the
 * host qualifies.
 */
import { execFileSync } from "node:child_process"
import * as NodeFs from "node:fs"
import * as Effect from "effect/Effect"
import * as Command from "../../support/Command.ts"

/** The image is sparse, so it takes only the space that is written. */
const sizeBytes = 2 * 1024 ** 3

/** Runs a program to its end, and fails unless it exits with code 0. */
const run = (program: string, ...args: ReadonlyArray<string>) =>
  Effect.try({
    try: () => {
      execFileSync(program, args, { stdio: "pipe" })
    },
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
 * Like `make`, but the disk imitates a thinly provisioned volume, which takes its blocks from a shared _pool_
 * only when they are first written. While the pool is full, the file system still reports free space. A write
 * to a new block then succeeds, but its fsync fails.
 *
 * The pool is a small tmpfs that holds the disk's image. `fillPool` uses up its space with another file, and
 * `freePool` deletes that file.
 */
export const makeThin = Effect.gen(function* () {
  const pool = yield* Command.temporaryDirectory
  const disk = `${pool}/disk`
  const filler = `${pool}/neighbour`
  yield* Effect.acquireRelease(run("mount", "-t", "tmpfs", "-o", "size=160M", "pool", pool), () =>
    Effect.orDie(run("umount", "--lazy", pool))
  )
  NodeFs.mkdirSync(disk)
  yield* run("fallocate", "-l", "128M", `${disk}.img`)
  yield* run("mkfs.ext4", "-q", "-b", "4096", "-E", "nodiscard,lazy_itable_init=0", `${disk}.img`)
  // Allocate any holes that `mkfs` has left in the image. `fstrim` then returns only the free blocks to the
  // pool. So the journal and the file system's other structures can still be written when the pool is full.
  yield* run("fallocate", "-l", "128M", `${disk}.img`)
  yield* Effect.acquireRelease(mount(disk), () => Effect.orDie(run("umount", disk)))
  yield* run("fstrim", disk)
  return {
    disk,
    // `dd` writes until no space is left, so it is expected to fail.
    fillPool: Effect.asVoid(Effect.flip(run("dd", "if=/dev/zero", `of=${filler}`, "bs=1M"))),
    freePool: Effect.sync(() => NodeFs.rmSync(filler))
  }
})

/**
 * Stops the file system at once: from now on, neither the page cache nor the journal is written to the disk.
 * The tool is XFS's, but ext4 supports the same ioctl.
 */
export const shutDown = (disk: string) => run("xfs_io", "-x", "-c", "shutdown", disk)

/** Unmounts and mounts the disk, which empties its page cache. No process may have a file open on it. */
export const remount = (disk: string) => Effect.andThen(run("umount", disk), mount(disk))

/** Discards everything that has not reached the disks, and mounts them again, as after a reboot. */
export const cutPower = Effect.fnUntraced(function* (disks: ReadonlyArray<string>) {
  yield* Effect.forEach(disks, shutDown)
  yield* Effect.forEach(disks, remount)
})

/**
 * Tries to make a disk. Returns why the tests of power cuts cannot run on this host, or `undefined` if they
 * can.
 */
export const findBlocker = Effect.andThen(run("xfs_io", "-V"), Effect.scoped(make)).pipe(
  Effect.match({
    onSuccess: () => undefined,
    onFailure: ({ message }) =>
      `they need Linux, root, loop devices, and the packages e2fsprogs and xfsprogs (${message.trim()})`
  })
)
