using System.Buffers;
using System.IO.Pipelines;
using Grpc.Core;
using Microsoft.AspNetCore.Http;
using Microsoft.AspNetCore.Http.Features;

namespace ShardForge.TiKv.Calls;

/// <summary>Charges a call for the bytes of its body that have arrived and are not parsed yet.</summary>
/// <remarks>gRPC buffers a whole message before parsing it, so without this each caller could hold one of the maximum size.</remarks>
internal sealed class CountingReader(HttpContext context, PipeReader body, CallMemory memory) : PipeReader, IRequestBodyPipeFeature
{
    private ReadOnlySequence<byte> _buffer;
    private long _charged;

    public PipeReader Reader => this;

    public override ValueTask<ReadResult> ReadAsync(CancellationToken cancellationToken = default)
    {
        ValueTask<ReadResult> read;
        try
        {
            read = body.ReadAsync(cancellationToken);
        }
        catch (Exception error) when (ClientReset.MayCause(error))
        {
            read = ValueTask.FromException<ReadResult>(error);
        }

        return read.IsCompletedSuccessfully ? new(Charge(read.Result)) : ChargeAsync(read);
    }

    public override bool TryRead(out ReadResult result)
    {
        if (!body.TryRead(out result))
            return false;
        Charge(result);
        return true;
    }

    public override void AdvanceTo(SequencePosition consumed) => AdvanceTo(consumed, consumed);

    public override void AdvanceTo(SequencePosition consumed, SequencePosition examined)
    {
        TryHold(_buffer.Slice(consumed).Length);
        _buffer = default;
        try
        {
            body.AdvanceTo(consumed, examined);
        }
        catch (Exception error) when (ClientReset.MayCause(error))
        {
            // The next read reports the reset, and can wait for the call's token.
        }
    }

    public override void CancelPendingRead() => body.CancelPendingRead();

    public override void Complete(Exception? exception = null) => body.Complete(exception);

    private async ValueTask<ReadResult> ChargeAsync(ValueTask<ReadResult> read)
    {
        try
        {
            return Charge(await read.ConfigureAwait(false));
        }
        catch (Exception error) when (ClientReset.MayCause(error))
        {
            await ClientReset.ThrowIfCauseAsync(error, context).ConfigureAwait(false);
            throw;
        }
    }

    private ReadResult Charge(ReadResult result)
    {
        _buffer = result.Buffer;
        if (TryHold(_buffer.Length))
            return result;
        AdvanceTo(_buffer.End);
        throw new RpcException(new Status(StatusCode.ResourceExhausted, CallMemory.FullMessage));
    }

    private bool TryHold(long bytes)
    {
        if (!memory.TryAdd(bytes - _charged))
            return false;
        _charged = bytes;
        return true;
    }
}
