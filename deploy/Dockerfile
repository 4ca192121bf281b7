# The `effect-raft` command on Debian. docs/guides/store/docker.md has the commands that make build/ and this image.
ARG BASE=debian:trixie-slim
FROM $BASE
RUN apt-get update \
 && apt-get install --yes --no-install-recommends libatomic1 libstdc++6 \
 && rm -rf /var/lib/apt/lists/* /var/cache/apt/*
COPY build/node_modules/node-linux-*/bin/node /usr/local/bin/
COPY build/effect-raft /opt/effect-raft
# Any user can run the image. An engine that does not know the user gives it the group 0, which may write here.
RUN ln -s /opt/effect-raft/effect-raft /usr/local/bin/ \
 && install --directory --owner 12345 --group 0 --mode 0770 /var/lib/effect-raft /var/lib/effect-raft-archive
# Fill the CLI's compile cache, because the image's users can't write it. `serve` has its own, because of its flags for V8.
RUN effect-raft --help > /dev/null && effect-raft serve --help > /dev/null && chmod -R a+rX /opt/effect-raft
USER 12345
ENTRYPOINT ["effect-raft"]
