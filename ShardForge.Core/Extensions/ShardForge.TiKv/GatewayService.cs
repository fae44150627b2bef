using Grpc.Core;
using Microsoft.AspNetCore.Http.Features;
using ShardForge.TiKv.Calls;
using ShardForge.TiKv.Driver;
using ShardForge.TiKv.Protocol;
using ShardForge.TiKv.Store;

namespace ShardForge.TiKv;

/// <summary>The one object behind all of the gateway's gRPC methods, which <see cref="GatewayMethods"/> binds.</summary>
internal sealed class GatewayService(PlacementDriver driver, CommandRunner runner, ShardForgeTiKvOptions options, OpenStreams streams)
{
    public PlacementDriver Driver => driver;

    /// <summary>Runs a command that is a call of its own. Its memory is released when the call ends.</summary>
    public Task<TResponse> RunAsync<TRequest, TResponse>(RawMethod<TRequest, TResponse> method, TRequest request, ServerCallContext call)
        where TRequest : IRawRequest
        where TResponse : IRawResponse, new() =>
        runner.RunAsync(method, request, new Command(call, MemoryOf(call), options.MessageBytesMax), isBatched: false).AsTask();

    public Task RunBatchesAsync(
        IAsyncStreamReader<BatchCommandsRequest> requests, IServerStreamWriter<BatchCommandsResponse> responses, ServerCallContext call)
    {
        streams.Add(call);
        return new CommandStream(runner, options, call, MemoryOf(call)).RunAsync(ReadAllAsync(requests, call), responses);
    }

    /// <summary>Serves a stream whose requests are answered one at a time.</summary>
    public async Task AnswerEachAsync<TRequest, TResponse>(IAsyncStreamReader<TRequest> requests, IServerStreamWriter<TResponse> responses,
        ServerCallContext call, Func<TRequest, Task<TResponse>> answer)
    {
        streams.Add(call);
        await foreach (TRequest request in ReadAllAsync(requests, call).ConfigureAwait(false))
        {
            TResponse response = await answer(request).ConfigureAwait(false);
            try
            {
                await responses.WriteAsync(response, CancellationToken.None).ConfigureAwait(false);
            }
            catch (InvalidOperationException error)
            {
                await ClientReset.ThrowIfCauseAsync(error, call.GetHttpContext()).ConfigureAwait(false);
                throw;
            }
        }
    }

    private static CallMemory MemoryOf(ServerCallContext call) => call.GetHttpContext().Features.GetRequiredFeature<CallMemory>();

    /// <summary>Reads a stream until the application stops. Clients never close their streams, and the server would wait for it.</summary>
    private async IAsyncEnumerable<T> ReadAllAsync<T>(IAsyncStreamReader<T> requests, ServerCallContext call)
    {
        CancellationToken stopping = streams.Stopping;
        while (true)
        {
            try
            {
                if (!await requests.MoveNext(stopping).ConfigureAwait(false))
                    yield break;
            }
            catch (OperationCanceledException) when (stopping.IsCancellationRequested)
            {
                throw new RpcException(new Status(StatusCode.Unavailable, "The node is stopping. Unanswered requests were not started."));
            }
            catch (InvalidOperationException error)
            {
                // gRPC refuses to read from a request that was reset.
                await ClientReset.ThrowIfCauseAsync(error, call.GetHttpContext()).ConfigureAwait(false);
                throw;
            }

            yield return requests.Current;
        }
    }
}
