/** Exports traces, logs and metrics if OTEL_EXPORTER_OTLP_ENDPOINT is set. The console keeps its log. */
import * as ConfigProvider from "effect/ConfigProvider"
import * as Layer from "effect/Layer"
import * as FetchHttpClient from "effect/http/FetchHttpClient"
import * as Otlp from "effect/observability/Otlp"
import * as OtlpSerialization from "effect/observability/OtlpSerialization"

// Environment variables override these.
const defaults = ConfigProvider.fromUnknown({
  OTEL_SERVICE_NAME: "shop",
  OTEL_TRACES_EXPORTER: "otlp",
  OTEL_LOGS_EXPORTER: "otlp",
  OTEL_METRICS_EXPORTER: "otlp",
  // How many milliseconds the process waits for the collector after its node has stopped.
  OTEL_EXPORTER_OTLP_TIMEOUT: "500"
})

export const Telemetry = Otlp.layerFromConfig({
  // Keeps the metrics of the processes apart.
  resource: { attributes: { "service.instance.id": crypto.randomUUID() } }
}).pipe(
  Layer.provide([OtlpSerialization.layerProtobuf, FetchHttpClient.layer, ConfigProvider.layerAdd(defaults)])
)
