using System.Collections.Concurrent;
using System.IO.Pipelines;
using System.Net;
using Grpc.Core;
using Microsoft.AspNetCore.Builder;
using Microsoft.AspNetCore.Http;
using Microsoft.AspNetCore.Http.Features;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Logging;
using ShardForge.TiKv.Protocol;
using static ShardForge.Tests.TiKv.RawClient;
using static ShardForge.Tests.TiKv.Waits;

namespace ShardForge.Tests.TiKv;

public sealed class ResetTests
{
    [Test]
    public async Task No_error_is_logged_when_a_client_resets_its_requests()
    {
        ErrorLog log = new();
        using SemaphoreSlim isWaiting = new(0);
        await using GatewayHost host = await StartAsync(log, (context, next) =>
        {
            Task serving = next(context);
            if (context.Request.Headers.ContainsKey("half"))
                isWaiting.Release();
            return serving;
        });
        await using ShardForgeTransaction blocker = await host.Node.BeginTransactionAsync(new() { Timeout = TimeSpan.FromMinutes(5) });
        await blocker.GetForUpdateAsync("locked"u8.ToArray());
        using Connection connection = new(host.Url, Language.Java);
        using HttpClient http = new(new SocketsHttpHandler { UseProxy = false });
        for (int round = 0; round < 10; round++)
        {
            await StatusOfAsync(connection.Store.RawPutAsync(new() { Key = Bytes("locked") }, deadline: DateTime.UtcNow.AddSeconds(0.02)));
            using (AsyncDuplexStreamingCall<BatchCommandsRequest, BatchCommandsResponse> batches = connection.Store.BatchCommands())
            using (AsyncDuplexStreamingCall<TsoRequest, TsoResponse> timestamps = connection.Driver.Tso())
            {
                await batches.RequestStream.WriteAsync(new() { RequestIds = { 1 }, Requests = { new BatchedRequest { RawGet = new() } } });
                await batches.ResponseStream.MoveNext();
                await timestamps.RequestStream.WriteAsync(new() { Count = 1 });
            }

            using CancellationTokenSource reset = new();
            using HttpRequestMessage request = new(HttpMethod.Post, $"{host.Url}/tikvpb.Tikv/RawPut")
            {
                Version = HttpVersion.Version20,
                VersionPolicy = HttpVersionPolicy.RequestVersionExact,
                Content = new HalfMessage { Headers = { ContentType = new("application/grpc") } },
            };
            if (round % 2 == 0)
                request.Headers.Add("grpc-timeout", "1H");
            request.Headers.Add("half", "yes");
            Task<HttpResponseMessage> sending = http.SendAsync(request, reset.Token);
            Assert.That(await isWaiting.WaitAsync(Limit), "the gateway waits for the rest of the message");
            await reset.CancelAsync();
            await Assert.ThatAsync(() => sending, Throws.InstanceOf<OperationCanceledException>());
        }

        await host.StopAsync(dropsConnections: false);
        Assert.That(log.Errors, Is.Empty);
    }

    [Test]
    public async Task No_error_is_logged_when_a_request_is_reset_while_its_message_is_decoded()
    {
        ErrorLog log = new();
        using SemaphoreSlim isServed = new(0);
        await using GatewayHost host = await StartAsync(log, async (context, next) =>
        {
            // The web server cancels this token only after it has failed the body.
            using CancellationTokenSource late = new(TimeSpan.FromSeconds(2));
            context.RequestAborted = late.Token;
            context.Features.Set<IRequestBodyPipeFeature>(new ResettingReader(context, context.Request.BodyReader));
            await next(context);
            isServed.Release();
        });
        using Connection connection = new(host.Url, Language.Java);
        await StatusOfAsync(connection.Store.RawGetAsync(new() { Key = Bytes("key") }));
        Assert.That(await isServed.WaitAsync(Limit), "the call has ended");
        Assert.That(log.Errors, Is.Empty);
    }

    private static Task<GatewayHost> StartAsync(ErrorLog log, Func<HttpContext, RequestDelegate, Task> middleware) => new GatewayHost
    {
        AddServices = services => services.AddSingleton<ILoggerProvider>(log),
        Map = app =>
        {
            app.Use(middleware);
            app.MapShardForgeTiKv();
        },
    }.StartAsync();

    private sealed class ResettingReader(HttpContext context, PipeReader body) : PipeReader, IRequestBodyPipeFeature
    {
        public PipeReader Reader => this;

        public override void AdvanceTo(SequencePosition consumed) => AdvanceTo(consumed, consumed);

        public override void AdvanceTo(SequencePosition consumed, SequencePosition examined)
        {
            context.Abort();
            body.AdvanceTo(consumed, examined);
        }

        public override ValueTask<ReadResult> ReadAsync(CancellationToken cancellationToken = default) => body.ReadAsync(cancellationToken);

        public override bool TryRead(out ReadResult result) => body.TryRead(out result);

        public override void CancelPendingRead() => body.CancelPendingRead();

        public override void Complete(Exception? exception = null) => body.Complete(exception);
    }

    private sealed class HalfMessage : HttpContent
    {
        protected override Task SerializeToStreamAsync(Stream stream, TransportContext? context) =>
            SerializeToStreamAsync(stream, context, CancellationToken.None);

        protected override async Task SerializeToStreamAsync(Stream stream, TransportContext? context, CancellationToken cancellationToken)
        {
            await stream.WriteAsync(new byte[] { 0, 0, 0, 0, 100, 1, 2, 3 }, cancellationToken);
            await stream.FlushAsync(cancellationToken);
            await Task.Delay(Timeout.Infinite, cancellationToken);
        }

        protected override bool TryComputeLength(out long length)
        {
            length = 0;
            return false;
        }
    }

    private sealed class ErrorLog : ILoggerProvider, ILogger
    {
        public ConcurrentQueue<string> Errors { get; } = new();

        public ILogger CreateLogger(string categoryName) => this;

        public IDisposable? BeginScope<TState>(TState state)
            where TState : notnull => null;

        public bool IsEnabled(LogLevel logLevel) => logLevel >= LogLevel.Error;

        public void Log<TState>(
            LogLevel logLevel, EventId eventId, TState state, Exception? exception, Func<TState, Exception?, string> formatter)
        {
            if (IsEnabled(logLevel))
                Errors.Enqueue($"{formatter(state, exception)} {exception?.GetType().Name} {exception?.Message}");
        }

        public void Dispose()
        {
        }
    }
}
