# An image that contains only the static program and its licences, and runs as user 65532: docker build -t ichor:v0.10.0 .
# The CLI for Linux, in folders like those of ~/.local: docker build --target cli --output target/cli .
# `make dist` builds both without a container engine.
FROM --platform=$BUILDPLATFORM node:22-alpine AS page
WORKDIR /src/web
COPY web .
RUN npm ci --ignore-scripts && npm run build

FROM rust:1.95.0-alpine AS build
# Uses the toolchain of the image, which has the version in rust-toolchain.toml, instead of downloading it again.
ENV RUSTUP_TOOLCHAIN=1.95.0
RUN apk add --no-cache bash musl-dev
WORKDIR /src
COPY . .
COPY --from=page /src/web/dist web/dist
# The image that `ichor init` installs, such as registry.internal/ichor:v0.10.0. Without it, that command requires --image.
ARG ICHOR_RELEASE_IMAGE
# Each architecture has its own caches, because cargo uses the same paths for all of them.
ARG TARGETARCH
RUN --mount=type=cache,id=ichor-registry-$TARGETARCH,target=/usr/local/cargo/registry \
    --mount=type=cache,id=ichor-target-$TARGETARCH,target=/src/target \
    if [ -z "$ICHOR_RELEASE_IMAGE" ]; then unset ICHOR_RELEASE_IMAGE; fi \
    && cargo build --release --locked -p ichor \
    && mkdir -p /cli/bin && cp target/release/ichor /cli/bin \
    && scripts/notices >NOTICES
# The same files as in the archive of scripts/dist.
WORKDIR /cli
RUN ln -s ichor bin/kubectl-ichor \
    && ln -s ichor bin/kubectl-create-machinereclaim \
    && mkdir -p share/doc/ichor share/bash-completion/completions share/zsh/site-functions share/fish/vendor_completions.d \
    && cp /src/LICENSE /src/NOTICES share/doc/ichor \
    && bin/ichor completion bash >share/bash-completion/completions/ichor \
    && bin/ichor completion zsh >share/zsh/site-functions/_ichor \
    && bin/ichor completion fish >share/fish/vendor_completions.d/ichor.fish

FROM scratch AS cli
COPY --from=build /cli /

# The last stage is the one that is built without --target.
FROM scratch
COPY --from=build /cli/bin/ichor /ichor
COPY --from=build /cli/share/doc/ichor /licenses/
USER 65532:65532
EXPOSE 9443 8080 7443
ENTRYPOINT ["/ichor"]
