import { Effect, Layer, Schema } from "effect"
import { HttpRouter, HttpServerRequest } from "effect/http"
import { respond, route } from "./route.ts"
import { RestShop } from "./RestShop.ts"

const NewBooking = Schema.Struct({ seat: Schema.NonEmptyString.check(Schema.isMaxLength(40)) })
const BookingPath = Schema.Struct({ id: Schema.FiniteFromString.check(Schema.isInt()) })

const createBooking = Effect.gen(function* () {
  const { seat } = yield* HttpServerRequest.schemaBodyJson(NewBooking, { onExcessProperty: "error" })
  const { headers } = yield* HttpServerRequest.HttpServerRequest
  const shop = yield* RestShop
  const booking = yield* shop.Book({ seat }, { idempotencyKey: headers["idempotency-key"] })
  return yield* respond(201, booking)
}).pipe(
  Effect.catchTags({
    SeatTaken: () => respond(409, { message: "That seat is taken" }),
    // Any SQL command can fail in this way. In `Book` it would be a bug, so let it be a 500.
    ConstraintViolated: (error) => Effect.die(error)
  })
)

const getBooking = Effect.gen(function* () {
  const { id } = yield* HttpRouter.schemaPathParams(BookingPath)
  const shop = yield* RestShop
  const booking = yield* shop.MyBooking({ id })
  if (booking === null) return yield* respond(404, { message: "No such booking" })
  return yield* respond(200, booking)
})

export const Bookings = Layer.merge(
  route("POST", "/bookings", createBooking),
  route("GET", "/bookings/:id", getBooking)
)
