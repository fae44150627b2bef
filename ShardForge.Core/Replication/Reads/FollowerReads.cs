using System.Buffers.Binary;
using ShardForge.Replication.Leaders;
using ShardForge.Replication.Protocol;

namespace ShardForge.Replication.Reads;

/// <summary>
/// Follower reads: any replica can serve a read at or below its closed timestamp, because no new write can land there (R13). A leader's
/// entries close timestamps a few seconds behind the oracle. A node that needs a later one, or reads an idle shard, asks the leader for it;
/// without such reads, no extra messages are sent.
/// </summary>
/// <remarks>
/// <para>The leader's promise is "closed at t, as of index i, in epoch e". The leader takes t from the oracle and checks its lease. Then,
/// in one critical section, it lowers t below every fixed but unapplied write, raises <c>highestRead</c> to t, and records its applied
/// index i. Every write at or below t is therefore at or before i in the log. Later writes land above t: this leader's because of
/// <c>highestRead</c>, and the next leader's because it starts at a timestamp requested after the lease.</para>
/// <para>A replica uses the promise once it has applied i. It ignores a promise from another epoch, because the half that a split moved
/// away may already have its own leader.</para>
/// <para>A lock with a minimum commit timestamp at or below t may still become a version below t, so a read that meets one goes to the
/// leader.</para>
/// </remarks>
internal sealed class FollowerReads(ReplicaCore core, PointReads points, ScanReads scans) : ReplicaPart(core)
{
    /// <summary>Records a leader's closed-timestamp promise.</summary>
    public void Note(ShardResponse promise)
    {
        if (promise.Value is not { Length: sizeof(long) } index)
            return;
        lock (Core.Gate)
        {
            Core.Applied.TakePromiseLocked();
            if (promise.Epoch == Core.AppliedShapeLocked.Epoch)
                Core.Applied.NotePromiseLocked(new LogIndex(BinaryPrimitives.ReadInt64LittleEndian(index)), promise.Timestamp);
        }
    }

    /// <summary>
    /// Serves a read if its timestamp is closed here. Returns null if it is not, or if the read meets an undecided lock; the caller then
    /// asks the leader.
    /// </summary>
    public ShardResponse? Read(ShardCall read)
    {
        ShardShape shape = Core.Shape;
        if (Core.Fault is not null || read.Epoch != shape.Epoch)
            return null;
        ShardResponse? response = read.Request switch
        {
            GetRequest { ReadAt: { } readAt } get when MayRead(readAt) && shape.Contains(get.Key.Span) =>
                points.ReadChecked(shape, get.Key.Span, readAt, get.Decided, out _),
            GetManyRequest many when MayRead(many.ReadAt) && shape.Contains(many.Keys[0].Span) => points.ReadMany(shape, many, read.Epoch),
            ScanRequest scan when MayRead(scan.ReadAt) => scans.ReadPage(shape, scan),
            _ => null,
        };
        return response is { Status: ShardStatus.Ok } ? response : null;
    }

    /// <summary>Calls <see cref="Read"/> without blocking a point read on the disk. Returns null too if the wait is cancelled.</summary>
    public async ValueTask<ShardResponse?> ReadAsync(ShardCall read, CancellationToken cancellationToken)
    {
        try
        {
            if (read.Request is ScanRequest { Program: not null } scan)
            {
                ShardShape shape = Core.Shape;
                return Core.Fault is null && read.Epoch == shape.Epoch && MayRead(scan.ReadAt)
                    && await scans.ReadInTurnsAsync(shape, scan, cancellationToken).ConfigureAwait(false) is { Status: ShardStatus.Ok } page
                    ? page : null;
            }

            return read.Request is ScanRequest ? Read(read) : await points.DeferAsync(
                (Reads: this, Call: read), static state => state.Reads.Read(state.Call), cancellationToken).ConfigureAwait(false);
        }
        catch (OperationCanceledException)
        {
            return null;
        }
    }

    /// <summary>On the leader, closes a timestamp: promises that no new write will land at or below it.</summary>
    public async ValueTask<ShardResponse> CloseAsync(Timestamp wanted, CancellationToken cancellationToken)
    {
        (LeaderState? leader, ShardResponse? refusal) = await EnterAtAsync(wanted, cancellationToken).ConfigureAwait(false);
        if (leader is null)
            return refusal!;
        lock (Core.Gate)
        {
            if (leader.IsLost)
                return NotLeader();
            Timestamp closed = wanted;
            if (Rules.R13BelowRegistered)
                closed = Timestamp.Earlier(closed, leader.LowestFixedLocked().Previous);
            if (Rules.R13RaisesHighestRead)
                leader.HighestRead = Timestamp.Later(leader.HighestRead, closed);
            byte[] index = new byte[sizeof(long)];
            BinaryPrimitives.WriteInt64LittleEndian(index, Core.Applied.Index.Value);
            return new ShardResponse { Status = ShardStatus.Ok, Epoch = Core.Shape.Epoch, Timestamp = closed, Value = index };
        }
    }

    private bool MayRead(Timestamp readAt) =>
        readAt <= Core.Applied.Closed && readAt >= Core.Applied.HistoryLimit && Core.Engine.Handle.Divergence is null;
}
