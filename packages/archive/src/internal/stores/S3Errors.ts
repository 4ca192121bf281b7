/**
 * Turns a failure of the S3 client library into an `ObjectStoreError`, for `S3Bucket`. A _refusal_ is an
 * answer that a retry won't change. It gets the reason `Misconfigured`, and advice that fits its cause. Any
 * other failure, except a missing object, gets the reason `Unavailable`.
 */
import { ErrorText } from "@effect-raft/core/unstable"
import type { S3ServiceException } from "@aws-sdk/client-s3"
import { misconfigured, notFound, ObjectStoreError } from "./ObjectStoreError.ts"

/** The HTTP status of the server's answer, or `undefined` if there was no answer. */
export const statusOf = (cause: unknown): number | undefined =>
  (cause as Partial<S3ServiceException>).$metadata?.httpStatusCode

/** The code in the server's answer, such as "NoSuchKey". The library makes it the name of its error. */
export const codeOf = (cause: unknown): string => (ErrorText.isError(cause) ? cause.name : "Error")

/** Whether the server says that the request is signed for the wrong region. */
const isWrongRegion = (cause: unknown): boolean =>
  statusOf(cause) === 301 ||
  ["AuthorizationHeaderMalformed", "InvalidRegion", "InvalidRegionName"].includes(codeOf(cause))

/** Whether the server lacks the operation, or a feature that one of the request's headers asks for. */
export const isNotImplemented = (cause: unknown): boolean =>
  statusOf(cause) === 501 || codeOf(cause) === "NotImplemented"

/**
 * The statuses of refusals: the bucket is in another region (301), the request is invalid (400), access is
 * denied (401, 403), the bucket doesn't exist (404), or the server doesn't support the request (405, 501).
 */
const refusalStatuses = [301, 400, 401, 403, 404, 405, 501]

/** The errors that have one of those statuses, although a new attempt may succeed. */
const transientCodes = ["RequestTimeout", "NoSuchUpload", "BadDigest", "IncompleteBody"]

const credentialsCodes = ["InvalidAccessKeyId", "ExpiredToken", "InvalidToken", "TokenRefreshRequired"]

/** Says what to do about a refusal. A status alone seldom tells: 403 is also the answer to a wrong clock. */
const advise = (cause: unknown): string => {
  const code = codeOf(cause)
  const status = statusOf(cause)
  if (status === 401 || credentialsCodes.includes(code)) return "Check the credentials."
  if (isWrongRegion(cause)) return "Check the endpoint, and give the bucket's region with ?region=NAME."
  if (status === 405 || isNotImplemented(cause))
    return "The server does not support this request. Check the endpoint, and that its provider offers the S3 API."
  switch (code) {
    case "SignatureDoesNotMatch":
      return "Check the credentials and the region, which both go into the signature."
    case "AccessDenied":
      return "Check that the bucket's policy and the permissions of the credentials allow put, get, list and delete."
    case "NoSuchBucket":
      return "Create the bucket, or correct its name or the endpoint."
    case "RequestTimeTooSkewed":
      return "Correct the clock of this host."
    case "InvalidObjectState":
      return "The object is in a cold storage class. Move it back, and check the bucket's lifecycle rules."
    default:
      return "Look this error up in the provider's documentation, and check the bucket's settings, the endpoint and ?pathStyle."
  }
}

export const unavailable = (url: string, problem: string): ObjectStoreError =>
  new ObjectStoreError({ reason: "Unavailable", message: `The archive ${url} is unavailable: ${problem}.` })

export const toError = (url: string, key: string, cause: unknown): ObjectStoreError => {
  const status = statusOf(cause)
  const code = codeOf(cause)
  if (code === "NoSuchKey") return notFound(url, key)
  if (code === "CredentialsProviderError")
    return misconfigured(
      `The archive ${url} needs credentials. Set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or use a profile or a role.`
    )
  if (status === undefined) return unavailable(url, ErrorText.messageOf(cause))
  if (status === 200) return unavailable(url, "its answer has the status 200, but is incomplete or malformed")
  // The text of a server's answer is left out, because it may quote the request with its credentials.
  const problem = `${code} (HTTP ${status})`
  return refusalStatuses.includes(status) && !transientCodes.includes(code)
    ? misconfigured(`The archive ${url} refused a request: ${problem}. ${advise(cause)}`)
    : unavailable(url, problem)
}
