using ShardForge.Mvcc;
using ShardForge.Replication.Apply;
using ShardForge.Replication.Leaders;
using ShardForge.Replication.Protocol;
using ShardForge.Replication.Reads;
using ShardForge.Storage;

namespace ShardForge.Replication.Staging;

/// <summary>Returns a transaction's own staged writes to it, in their sent form (R86). It merges them with its snapshot itself.</summary>
internal sealed class StagedReads(ReplicaCore core) : ReplicaPart(core)
{
    /// <summary>
    /// Answers a <see cref="GetManyRequest"/> or a <see cref="ScanRequest"/>. A key without a write has no or an empty value.
    /// </summary>
    public async ValueTask<ShardResponse> AnswerAsync(ReadRequest request, Epoch epoch, CancellationToken cancellationToken)
    {
        try
        {
            (LeaderState? leader, ShardResponse? refusal) = await EnterAsync(cancellationToken).ConfigureAwait(false);
            return leader is null ? refusal!
                : await MayReadAsync(leader, cancellationToken).ConfigureAwait(false) ? Read(request, epoch) : NotLeader();
        }
        catch (OperationCanceledException error)
        {
            return Responses.TimedOut("the leader's first entry", error);
        }
    }

    private ShardResponse Read(ReadRequest request, Epoch epoch)
    {
        ShardShape shape = Core.Shape;
        if ((request is GetManyRequest first ? CheckKey(shape, epoch, first.Keys[0].Span) : CheckRanges(shape, epoch)) is { } wrong)
            return wrong;
        if (!TryEnterEngine(out EngineHandle? engine))
            return NotLeader();
        try
        {
            // The record comes from the same snapshot as the writes, so a rollback by others cannot make them vanish unnoticed.
            using IStorageSnapshot snapshot = engine.Engine.CreateSnapshot();
            ShardResponse response = ReadRecord(engine.Engine, request.Staged!.Transaction, snapshot)
                is not { Phase: not StagedPhase.Discarded } record
                ? Responses.Conflict([], $"no staged writes of transaction {request.Staged.Transaction} any more")
                : request is GetManyRequest many ? ReadMany(engine.Engine, snapshot, shape, record, many)
                : Scan(engine.Engine, snapshot, shape, record, (ScanRequest)request);
            return Core.Shape == shape ? response : Responses.WrongShard(Core.Shape.Epoch);
        }
        catch (Exception error) when (error is InvalidDataException or CorruptionException or IOException)
        {
            return Responses.Faulted(error);
        }
        finally
        {
            engine.Exit();
        }
    }

    private static StagedTransaction? ReadRecord(IStorageEngine engine, OperationId id, IStorageSnapshot snapshot)
    {
        using VersionBuffer value = VersionBuffer.Rent();
        return engine.TryGet(new StagedTransaction { Id = id, Phase = StagedPhase.Open }.RecordKey(), value, snapshot)
            ? StagedTransaction.Decode(value.Written) : null;
    }

    private ShardResponse ReadMany(
        IStorageEngine engine, IStorageSnapshot snapshot, ShardShape shape, StagedTransaction record, GetManyRequest request)
    {
        ValuePage page = new(request.BytesMax);
        foreach (ReadOnlyMemory<byte> key in request.Keys)
        {
            if (!shape.Contains(key.Span)
                || !page.TryAdd(StagedKey.Find(engine, record, key.Span, snapshot, request.Staged!.Sequence)?.Encode()))
                break;
        }
        return Responses.Value(page.ToArray(), default, shape.Epoch);
    }

    private static ShardResponse Scan(
        IStorageEngine engine, IStorageSnapshot snapshot, ShardShape shape, StagedTransaction record, ScanRequest request)
    {
        ScanPage page = new(request);
        if (record.Overlaps(request.Range))
        {
            using StagedCursor cursor = new(
                engine, record, request.Range, request.Reverse, new StorageScanOptions { Snapshot = snapshot }, request.Staged!.Sequence);
            while (cursor.MoveNext() && (shape.Hides(cursor.Key) || page.TryAdd(cursor.Key, cursor.Write?.Encode(), version: default)))
            {
            }
        }
        return page.Finish(shape.Epoch);
    }
}
