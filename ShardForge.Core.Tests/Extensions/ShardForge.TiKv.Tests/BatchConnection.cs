using System.Collections.Concurrent;
using System.Threading.Channels;
using Grpc.Core;
using ShardForge.TiKv.Protocol;

namespace ShardForge.Tests.TiKv;

/// <summary>A <c>BatchCommands</c> stream as the Go client uses it: commands that are waiting go in one message, up to 128.</summary>
/// <remarks>The benchmarks compile this file too.</remarks>
internal sealed class BatchConnection : IDisposable
{
    private const int BatchMax = 128;

    private readonly AsyncDuplexStreamingCall<BatchCommandsRequest, BatchCommandsResponse> _call;
    private readonly Channel<(ulong Id, BatchedRequest Request)> _queue = Channel.CreateUnbounded<(ulong, BatchedRequest)>();
    private readonly ConcurrentDictionary<ulong, TaskCompletionSource<BatchedResponse>> _waiting = new();
    private ulong _lastId;

    public BatchConnection(Tikv.TikvClient store)
    {
        _call = store.BatchCommands();
        Ended = ReceiveAsync();
        _ = SendAsync();
    }

    /// <summary>Completes when the stream has ended and all waiting commands have failed.</summary>
    public Task Ended { get; }

    public Task<BatchedResponse> RunAsync(BatchedRequest request)
    {
        ulong id = Interlocked.Increment(ref _lastId);
        TaskCompletionSource<BatchedResponse> answer = _waiting[id] = new(TaskCreationOptions.RunContinuationsAsynchronously);
        if (!_queue.Writer.TryWrite((id, request)))
            answer.TrySetException(new RpcException(new Status(StatusCode.Unavailable, "The stream has ended.")));
        return answer.Task;
    }

    public void Dispose() => _call.Dispose();

    private async Task SendAsync()
    {
        try
        {
            while (await _queue.Reader.WaitToReadAsync())
            {
                BatchCommandsRequest batch = new();
                while (batch.Requests.Count < BatchMax && _queue.Reader.TryRead(out (ulong Id, BatchedRequest Request) command))
                {
                    batch.RequestIds.Add(command.Id);
                    batch.Requests.Add(command.Request);
                }

                await _call.RequestStream.WriteAsync(batch);
            }
        }
        catch (Exception)
        {
            // The receiver reports why the stream has ended.
        }
    }

    private async Task ReceiveAsync()
    {
        Status status = new(StatusCode.Unavailable, "The stream has ended.");
        try
        {
            await foreach (BatchCommandsResponse batch in _call.ResponseStream.ReadAllAsync())
            {
                for (int i = 0; i < batch.RequestIds.Count; i++)
                {
                    if (_waiting.TryRemove(batch.RequestIds[i], out TaskCompletionSource<BatchedResponse>? answer))
                        answer.SetResult(batch.Responses[i]);
                }
            }
        }
        catch (Exception error)
        {
            status = (error as RpcException)?.Status ?? status;
        }

        _queue.Writer.Complete();
        foreach (TaskCompletionSource<BatchedResponse> answer in _waiting.Values)
            answer.TrySetException(new RpcException(status));
    }
}
