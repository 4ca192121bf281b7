# One node of the shop. Run `npm install` and `npm run build` first. The guide deploy.md takes this image to three hosts.
#
# The version of Node is exact, because Node brings its own SQLite, and even a minor release can change the result of a
# statement. With a tag such as 26-slim, any deployment could do that. Keep it at the version on which you run the tests,
# and change it in a release that has no new migration.
FROM node:26.15.1-slim
# The `effect-raft` command, for `status`, `sql` and repairs inside the container. It needs only Node.
COPY node_modules/effect-raft/bundle /opt/effect-raft
RUN ln -s /opt/effect-raft/effect-raft /usr/local/bin/ \
 && install --directory --owner 1000 --group 1000 --mode 0700 /data
COPY bundle /app
ENV LISTEN_HOST="0.0.0.0" PORT="3000" DRAIN_DELAY="5 seconds" MALLOC_ARENA_MAX="1" NODE_COMPILE_CACHE="/app/compile-cache" NODE_COMPILE_CACHE_PORTABLE="1"
# Fill Node's compile cache, which shortens each start. A portable cache serves every user, but only with the same flags for V8.
# Node compiles all imports before it runs the first one, which exits, so none of your code runs here.
# A file that is loaded on demand may import an optional package that is missing, which must not fail the build.
RUN for file in /app/*.mjs; do \
      printf 'import "%s"\n' 'data:text/javascript,process.exit()' "$file" | node --initial-old-space-size=128 --input-type=module \
      || echo "$file may be missing from the compile cache"; \
    done \
 && effect-raft --help > /dev/null \
 && chmod -R a+rX /app/compile-cache
# The user `node`. Kubernetes can tell only from a number that it is not root.
USER 1000:1000
VOLUME /data
WORKDIR /data
EXPOSE 3000
HEALTHCHECK --interval=5s --start-period=5m \
  CMD ["node", "--eval", "fetch(`http://${process.env.LISTEN_HOST}:${process.env.PORT}/readyz`).then(({ ok }) => process.exit(ok ? 0 : 1))"]
# Without npm or a shell in between, SIGTERM reaches the node, which drains and transfers leadership. SIGUSR1 would open a debugger.
# With a smaller heap, large commands cause several full garbage collections a second.
ENTRYPOINT ["node", "--disable-sigusr1", "--initial-old-space-size=128", "/app/main.mjs"]
