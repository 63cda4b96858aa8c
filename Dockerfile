# An image that contains only the static program and its licences, and runs as user 65532: docker build -t ichor:v0.13.0 .
# The CLI for Linux, in folders like those of ~/.local: docker build --target cli --output target/cli .
# Docker needs buildx. The compilers run on this computer's architecture, and compile for --platform linux/amd64 or linux/arm64.
# `make dist` builds both without a container engine.
FROM --platform=$BUILDPLATFORM node:26-trixie-slim AS page
WORKDIR /src/web
COPY web .
RUN npm ci --ignore-scripts && npm run build

FROM --platform=$BUILDPLATFORM rust:1.100.1-slim-trixie AS build
# Uses the toolchain of the image, which has the version in rust-toolchain.toml, instead of downloading it again.
ENV RUSTUP_TOOLCHAIN=1.100.1
ARG TARGETARCH
# glibc comes from the packages of the target architecture, because Debian's libc6-dev-*-cross packages get no security updates.
RUN case "$TARGETARCH" in \
        amd64) cpu=x86_64 compiler=gcc-x86-64-linux-gnu ;; \
        arm64) cpu=aarch64 compiler=gcc-aarch64-linux-gnu ;; \
        *) echo "Ichor cannot be built for '$TARGETARCH'. Use --platform linux/amd64 or linux/arm64." >&2 && exit 1 ;; \
    esac \
    && dpkg --add-architecture "$TARGETARCH" \
    && apt-get update \
    && apt-get install --yes --no-install-recommends "$compiler" libc6-dev "libc6-dev:$TARGETARCH" \
    && rustup target add "$cpu-unknown-linux-gnu" \
    && echo "$cpu" >/target-cpu
WORKDIR /src
COPY . .
COPY --from=page /src/web/dist web/dist
# The image that `ichor init` installs, such as registry.internal/ichor:v0.13.0. Without it, that command requires --image.
ARG ICHOR_RELEASE_IMAGE
# Because of --target, build scripts and macros do not get RUSTFLAGS. Builds for two platforms share the caches, and run one after the other.
RUN --mount=type=cache,id=ichor-registry,sharing=locked,target=/usr/local/cargo/registry \
    --mount=type=cache,id=ichor-target,sharing=locked,target=/src/target \
    if [ -z "$ICHOR_RELEASE_IMAGE" ]; then unset ICHOR_RELEASE_IMAGE; fi \
    && cpu=$(cat /target-cpu) \
    && RUSTFLAGS="-C target-feature=+crt-static -C linker=$cpu-linux-gnu-gcc" TARGET_CC="$cpu-linux-gnu-gcc" \
        cargo rustc --release --locked -p ichor --bin ichor --target "$cpu-unknown-linux-gnu" -- -C link-args="-fPIE .cargo/static-glibc.c" \
    && install -D "target/$cpu-unknown-linux-gnu/release/ichor" /cli/bin/ichor \
    && scripts/notices >NOTICES
RUN dpkg-query --show --showformat '\n## glibc ${Version}, from Debian\n\n' "libc6-dev:$TARGETARCH" >>NOTICES \
    && cat /usr/share/doc/libc6/copyright /usr/share/common-licenses/LGPL-2.1 >>NOTICES \
    && install -D --mode=644 --target-directory=/cli/share/doc/ichor LICENSE NOTICES

# The same files as in the archive of scripts/dist. This stage runs the program, which needs emulation if --platform names another
# architecture. So only the stage cli may depend on it.
FROM build AS cli-files
WORKDIR /cli
RUN ln -s ichor bin/kubectl-ichor \
    && ln -s ichor bin/kubectl-create-machinereclaim \
    && mkdir -p share/bash-completion/completions share/zsh/site-functions share/fish/vendor_completions.d \
    && bin/ichor completion bash >share/bash-completion/completions/ichor \
    && bin/ichor completion zsh >share/zsh/site-functions/_ichor \
    && bin/ichor completion fish >share/fish/vendor_completions.d/ichor.fish

FROM scratch AS cli
COPY --from=cli-files /cli /

# The last stage is the one that is built without --target.
FROM scratch
COPY --from=build /cli/bin/ichor /ichor
COPY --from=build /cli/share/doc/ichor /licenses/
USER 65532:65532
EXPOSE 9443 8080 7443
ENTRYPOINT ["/ichor"]
