# An image that runs `shardforge serve`. See docs/serve.md. Build it in the root of the repository:
#   docker build -f ShardForge.Core/Extensions/ShardForge.Cli/Dockerfile -t shardforge .
FROM --platform=$BUILDPLATFORM mcr.microsoft.com/dotnet/sdk:11.0 AS build
ARG TARGETARCH
WORKDIR /source
COPY . .
RUN dotnet publish ShardForge.Core/Extensions/ShardForge.Cli -c Release -a "$TARGETARCH" --no-self-contained \
        -p:PublishReadyToRun=true -o /out/app \
    && mv /out/app/ShardForge.Cli /out/app/shardforge \
    && mkdir /out/data

FROM mcr.microsoft.com/dotnet/aspnet:11.0
COPY --from=build /out/app /app

# A new volume gets the owner of the folder that it covers.
COPY --from=build --chown=$APP_UID:$APP_UID /out/data /data
ENV PATH=/app:$PATH
USER $APP_UID
VOLUME /data

# PostgreSQL clients, other nodes, and the probes with the console.
EXPOSE 5432 7400 8080
ENTRYPOINT ["shardforge"]
CMD ["serve", "--data", "/data/node", "--http", "0.0.0.0:8080"]
