using System.Threading.Channels;
using Grpc.Core;
using ShardForge.TiKv.Calls;
using ShardForge.TiKv.Protocol;
using Cmd = ShardForge.TiKv.Protocol.BatchedRequest.CmdOneofCase;

namespace ShardForge.TiKv.Store;

/// <summary>One <c>BatchCommands</c> stream, whose commands run concurrently and are answered in the order in which they finish.</summary>
/// <remarks>
/// A command is pending from its start until its answer is written. While too many are pending, or they hold too much memory, the stream is
/// not read. HTTP/2's flow control then slows down this client, and no other.
/// </remarks>
internal sealed class CommandStream(CommandRunner runner, ShardForgeTiKvOptions options, ServerCallContext call, CallMemory memory)
{
    private const int PendingBytesMax = 16 * 1024 * 1024, MessageBytes = 256 * 1024;

    private static readonly KeyError s_noTransactions = new() { Abort = CommandRunner.NoTransactions };

    private readonly Channel<(ulong Id, BatchedResponse Response, Command Command)> _answers =
        Channel.CreateUnbounded<(ulong, BatchedResponse, Command)>(new() { SingleReader = true });

    /// <summary>Signals to the reader that answers were written.</summary>
    private readonly Channel<bool> _written =
        Channel.CreateBounded<bool>(new BoundedChannelOptions(1) { FullMode = BoundedChannelFullMode.DropWrite });

    private int _pending;

    /// <summary>Serves the stream. However it ends, every command that has started is answered first.</summary>
    public async Task RunAsync(IAsyncEnumerable<BatchCommandsRequest> batches, IServerStreamWriter<BatchCommandsResponse> responses)
    {
        Task writing = WriteAsync(responses);
        try
        {
            await foreach (BatchCommandsRequest batch in batches.ConfigureAwait(false))
                await StartAsync(batch).ConfigureAwait(false);
        }
        finally
        {
            while (Volatile.Read(ref _pending) > 0)
                await _written.Reader.ReadAsync(CancellationToken.None).ConfigureAwait(false);
            _answers.Writer.Complete();
            await writing.ConfigureAwait(false);
        }
    }

    private static BatchedResponse Refuse(Cmd cmd)
    {
        Refusal refusal = new() { Error = s_noTransactions };
        return cmd switch
        {
            Cmd.Get => new() { Get = refusal },
            Cmd.Scan => new() { Scan = new() { Error = s_noTransactions } },
            Cmd.BatchGet => new() { BatchGet = new() { Error = s_noTransactions } },
            Cmd.Prewrite => new() { Prewrite = refusal },
            Cmd.Commit => new() { Commit = refusal },
            Cmd.Cleanup => new() { Cleanup = refusal },
            Cmd.BatchRollback => new() { BatchRollback = refusal },
            Cmd.ScanLock => new() { ScanLock = refusal },
            Cmd.ResolveLock => new() { ResolveLock = refusal },
            Cmd.Gc => new() { Gc = refusal },
            Cmd.PessimisticLock => new() { PessimisticLock = refusal },
            Cmd.PessimisticRollback => new() { PessimisticRollback = refusal },
            Cmd.CheckTxnStatus => new() { CheckTxnStatus = refusal },
            Cmd.TxnHeartBeat => new() { TxnHeartBeat = refusal },
            Cmd.CheckSecondaryLocks => new() { CheckSecondaryLocks = refusal },

            // The client reports an empty answer as an error of that one command.
            _ => new(),
        };
    }

    private async ValueTask StartAsync(BatchCommandsRequest batch)
    {
        if (batch.Requests.Count != batch.RequestIds.Count)
        {
            throw new RpcException(new Status(StatusCode.InvalidArgument,
                $"The batch has {batch.Requests.Count} commands and {batch.RequestIds.Count} ids. None of them was started."));
        }

        int batchBytes = batch.CalculateSize();
        if (!memory.TryAdd(batchBytes))
            throw new RpcException(new Status(StatusCode.ResourceExhausted, CallMemory.FullMessage));
        long bytesMax = batchBytes + Math.Min(PendingBytesMax, options.MessageBytesMax / 4);
        for (int i = 0; i < batch.Requests.Count; i++)
        {
            while (Volatile.Read(ref _pending) is > 0 and int pending && (pending >= options.StreamCommandsMax || memory.Bytes > bytesMax))
                await _written.Reader.ReadAsync(call.CancellationToken).ConfigureAwait(false);
            Interlocked.Increment(ref _pending);
            _ = AnswerAsync(batch.RequestIds[i], batch.Requests[i]);
        }

        memory.TryAdd(-batchBytes);
    }

    private async Task AnswerAsync(ulong id, BatchedRequest request)
    {
        Command command = new(call, memory, options.MessageBytesMax);
        BatchedResponse response = new();
        try
        {
            switch (request.CmdCase)
            {
                case Cmd.RawGet:
                    response.RawGet = await Run(RawMethods.Get, request.RawGet).ConfigureAwait(false);
                    break;
                case Cmd.RawBatchGet:
                    response.RawBatchGet = await Run(RawMethods.BatchGet, request.RawBatchGet).ConfigureAwait(false);
                    break;
                case Cmd.RawPut:
                    response.RawPut = await Run(RawMethods.Put, request.RawPut).ConfigureAwait(false);
                    break;
                case Cmd.RawBatchPut:
                    response.RawBatchPut = await Run(RawMethods.BatchPut, request.RawBatchPut).ConfigureAwait(false);
                    break;
                case Cmd.RawDelete:
                    response.RawDelete = await Run(RawMethods.Delete, request.RawDelete).ConfigureAwait(false);
                    break;
                case Cmd.RawBatchDelete:
                    response.RawBatchDelete = await Run(RawMethods.BatchDelete, request.RawBatchDelete).ConfigureAwait(false);
                    break;
                case Cmd.RawScan:
                    response.RawScan = await Run(RawMethods.Scan, request.RawScan).ConfigureAwait(false);
                    break;
                case Cmd.RawDeleteRange:
                    response.RawDeleteRange = await Run(RawMethods.DeleteRange, request.RawDeleteRange).ConfigureAwait(false);
                    break;
                case Cmd.RawBatchScan:
                    response.RawBatchScan = await Run(RawMethods.BatchScan, request.RawBatchScan).ConfigureAwait(false);
                    break;
                case Cmd.Empty:
                    response.Empty = request.Empty;
                    break;
                default:
                    response = Refuse(request.CmdCase);
                    break;
            }
        }
        finally
        {
            _answers.Writer.TryWrite((id, response, command));
        }

        ValueTask<TResponse> Run<TRequest, TResponse>(RawMethod<TRequest, TResponse> method, TRequest arguments)
            where TRequest : IRawRequest
            where TResponse : IRawResponse, new() => runner.RunAsync(method, arguments, command, isBatched: true);
    }

    /// <summary>Writes all answers that are ready in one message. If the client has gone, they are dropped.</summary>
    private async Task WriteAsync(IServerStreamWriter<BatchCommandsResponse> responses)
    {
        while (await _answers.Reader.WaitToReadAsync(CancellationToken.None).ConfigureAwait(false))
        {
            BatchCommandsResponse message = new();
            long bytes = 0;
            while (bytes < MessageBytes && _answers.Reader.TryRead(out (ulong Id, BatchedResponse Response, Command Command) answer))
            {
                message.RequestIds.Add(answer.Id);
                message.Responses.Add(answer.Response);
                bytes += answer.Command.Bytes;
            }

            try
            {
                await responses.WriteAsync(message, CancellationToken.None).ConfigureAwait(false);
            }
            catch (Exception)
            {
                // A client must not wait for an answer that was lost.
                call.GetHttpContext().Abort();
            }

            memory.TryAdd(-bytes);
            Interlocked.Add(ref _pending, -message.RequestIds.Count);
            _written.Writer.TryWrite(true);
        }
    }
}
