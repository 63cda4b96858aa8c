# An image that contains only the static program and its licences, and runs as user 65532: docker build -t ichor:v0.9.0 .
# `make dist` builds the same image without a container engine.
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
RUN --mount=type=cache,target=/usr/local/cargo/registry --mount=type=cache,target=/src/target \
    cargo build --release --locked -p ichor && cp target/release/ichor /ichor && scripts/notices >NOTICES

FROM scratch
COPY --from=build /ichor /ichor
COPY --from=build /src/LICENSE /src/NOTICES /licenses/
USER 65532:65532
EXPOSE 9443 8080 7443
ENTRYPOINT ["/ichor"]
