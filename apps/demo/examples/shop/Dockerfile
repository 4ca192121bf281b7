# One node of the shop. Run `npm run build` first. The guide deploy.md takes this image to three hosts.
FROM node:26-slim
RUN install --directory --owner 1000 --group 1000 --mode 0700 /data
COPY bundle /app
# The user `node`. Kubernetes can tell only from a number that it is not root.
USER 1000:1000
VOLUME /data
WORKDIR /data
ENV LISTEN_HOST="0.0.0.0" PORT="3000" DRAIN_DELAY="5 seconds" MALLOC_ARENA_MAX="1"
EXPOSE 3000
HEALTHCHECK --interval=5s --start-period=5m \
  CMD ["node", "--eval", "fetch(`http://${process.env.LISTEN_HOST}:${process.env.PORT}/readyz`).then(({ ok }) => process.exit(ok ? 0 : 1))"]
# Without npm or a shell in between, SIGTERM reaches the node, which drains and hands over. SIGUSR1 would open a debugger.
ENTRYPOINT ["node", "--disable-sigusr1", "/app/main.mjs"]
