import type { ApiError } from "@effect-raft/web"
import type { SeatTaken } from "./contract.ts"

export const describeError = (error: SeatTaken | ApiError.ApiError): string => {
  if (error._tag === "SeatTaken") return `Sorry, ${error.seat} is taken.`
  // Check this before the status: the seat may be held although the call has failed.
  if (error.outcome === "unknown") return "We could not confirm your seat. Please check the seat plan."
  if (error.status === 401) return "Please log in."
  if (error.status === 429 || error.status === 503) return "The shop is busy. Please try again."
  return error.message
}
