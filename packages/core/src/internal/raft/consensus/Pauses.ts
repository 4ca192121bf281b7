/**
 * A node does not count its own pause. While its process did not run, it could hear neither its peers nor its disk, so
 * every time from which it measures their silence moves forward by the pause.
 *
 * The times of leases stay as they are, because the clocks of the other nodes ran on: a leader's `confirmedMillis` and
 * `roundStarts`, and a follower's `lastLeaderContactMillis`. So a pause never lengthens a lease, and never shortens a
 * promise not to vote.
 */
import type { NodeState, Readings, RoleState } from "./NodeState.ts"

/** The process has not run for `pausedMillis` since the previous turn. */
export const onPaused = (state: NodeState, pausedMillis: number, { nowMillis }: Readings): NodeState => ({
  ...state,
  role: withoutPause(state.role, pausedMillis, nowMillis)
})

const withoutPause = (role: RoleState, pausedMillis: number, nowMillis: number): RoleState => {
  // The previous turn may have run when the timer was already a little late. Its times must not move into the future.
  const moved = (pastMillis: number) => Math.min(nowMillis, pastMillis + pausedMillis)
  const movedRead = <A extends { readonly askedMillis: number }>(read: A): A => ({
    ...read,
    askedMillis: moved(read.askedMillis)
  })
  switch (role._tag) {
    case "Leader":
      return {
        ...role,
        progress: role.progress.map((known) => ({ ...known, contactMillis: moved(known.contactMillis) })),
        disk: { ...role.disk, sinceMillis: moved(role.disk.sinceMillis) },
        transfer: role.transfer && {
          ...role.transfer,
          deadlineMillis: role.transfer.deadlineMillis + pausedMillis
        },
        reads: role.reads.map(movedRead)
      }
    case "Follower":
      return {
        ...role,
        leaderContactMillis: moved(role.leaderContactMillis),
        electionDeadlineMillis: role.electionDeadlineMillis + pausedMillis,
        reads: role.reads.map(movedRead)
      }
    case "PreCandidate":
    case "Candidate":
      return { ...role, electionDeadlineMillis: role.electionDeadlineMillis + pausedMillis }
  }
}
