using System.Buffers.Binary;
using System.Diagnostics;
using ShardForge.Consensus.Elections;
using ShardForge.Consensus.Entries;
using ShardForge.Consensus.Members;
using ShardForge.Consensus.Messages;
using ShardForge.Network;

namespace ShardForge.Consensus.Snapshots;

/// <summary>Gets a snapshot to a replica whose missing entries are gone (Raft's InstallSnapshot).</summary>
/// <remarks><code>
/// leader    is another replica sending one? ──► would one be accepted? ──► SnapshotCreator: the apply loop writes it, and pins the log
///           SnapshotTransfer: begin, chunks (each answered), install ──► the snapshot is deleted
/// follower  begin: create a new generation's directory; chunks: write the files, and fsync each at its end
///           install: fsync the directory; under DotNext's lock, log the generation (the commit point, R33); the apply loop opens it
/// </code>
/// Only a leader begins a transfer, but the transfer outlives the leadership, and the next leader waits for it (R242). Another replica
/// could not continue it, because its files differ.
/// </remarks>
internal sealed class SnapshotSender(RaftGroup group)
{
    /// <summary>The transfer number of an inquiry, which asks whether a snapshot would be accepted before one is written.</summary>
    public const long InquiryTransfer = 0;

    private readonly Lock _gate = new();
    private readonly Dictionary<ReplicaId, Task> _transfers = [];       // those in progress, by receiver
    private long _lastTransfer = Stopwatch.GetTimestamp();              // so that transfer numbers differ between runs
    private long _copyBytes;                // the last snapshot's size, as an estimate of the next

    /// <summary>
    /// Sends a snapshot, or waits a while for one that is on its way. The caller then looks again at what the replica lacks.
    /// </summary>
    /// <param name="leadership">The leadership, without which no transfer is begun.</param>
    /// <param name="peer">The replica that needs a snapshot.</param>
    /// <param name="pin">The name of the caller's pin, which is set while another replica sends the snapshot.</param>
    /// <param name="cancellationToken">Stops the wait, but not a transfer that has begun.</param>
    /// <exception cref="ReplicaUnavailableException">The replica does not answer, or has refused the snapshot.</exception>
    public async ValueTask SendAsync(RaftLeadership leadership, RaftPeer peer, string pin, CancellationToken cancellationToken)
    {
        Task? transfer = FindTransfer(peer, begin: null);
        if (transfer is null)
        {
            if (await AskForIncomingAsync(peer, cancellationToken).ConfigureAwait(false) is { } index && index >= group.Retention.First)
            {
                long until = Stopwatch.GetTimestamp() + Ticks.Of(group.Options.SnapshotProgressTimeout);
                group.Retention.Pins.Set(pin, index, LogPinKind.Sending, until);
                await Task.Delay(group.Node.ElectionTimeoutMin / 2, cancellationToken).ConfigureAwait(false);
                return;
            }

            if (!await InquireAsync(leadership, peer, cancellationToken).ConfigureAwait(false))
                return;
            transfer = FindTransfer(peer, begin: leadership)!;
        }

        // A learner is in no round, so the caller's appends are all that it hears of a new leader, and it cannot install without one.
        await Task.WhenAny(transfer, Task.Delay(group.Node.ElectionTimeoutMax, cancellationToken)).ConfigureAwait(false);
        if (transfer.IsFaulted)
            await transfer.ConfigureAwait(false);
    }

    /// <summary>Returns the transfer in progress to a replica. If there is none, one is started under <paramref name="begin"/>.</summary>
    private Task? FindTransfer(RaftPeer peer, RaftLeadership? begin)
    {
        Task? transfer;
        lock (_gate)
        {
            if (_transfers.TryGetValue(peer.Member.Replica, out transfer) || begin is null)
                return transfer;
            _transfers.Add(peer.Member.Replica, transfer = TransferAsync(begin, peer));
        }

        group.Jobs.Add(transfer);
        return transfer;
    }

    private async Task TransferAsync(RaftLeadership leadership, RaftPeer peer)
    {
        await Task.CompletedTask.ConfigureAwait(ConfigureAwaitOptions.ForceYielding);      // the caller holds the lock
        RaftSnapshot? snapshot = null;
        try
        {
            using (CancellationTokenSource end = CancellationTokenSource.CreateLinkedTokenSource(leadership.Token, group.Stopping))
                snapshot = await group.SnapshotCreator.CopyAsync(end.Token).ConfigureAwait(false);

            // R242: everything in the snapshot must have been committed by the term in which the transfer begins.
            if (leadership.IsOver)
                return;
            SnapshotTransfer transfer = new(group, peer, snapshot, Interlocked.Increment(ref _lastTransfer), leadership.Term);
            try
            {
                if (await group.Options.Tasks.RunAsync("snapshot", $"to node {peer.Member.NodeId}", group.Shard.Value, transfer.RunAsync)
                    .ConfigureAwait(false) == SnapshotResult.Accepted)
                    group.Leader.Current?.Of(peer.Ordinal).OnAcknowledged(snapshot.Index, Stopwatch.GetTimestamp());
            }
            finally
            {
                Volatile.Write(ref _copyBytes, transfer.FileBytes);
            }
        }
        finally
        {
            if (snapshot is not null)
                await group.SnapshotCreator.RemoveAsync(snapshot.Directory).ConfigureAwait(false);
            lock (_gate)
                _transfers.Remove(peer.Member.Replica);
        }
    }

    /// <summary>Returns the index of a snapshot that the replica is receiving from a live sender, or null if there is none.</summary>
    private async ValueTask<LogIndex?> AskForIncomingAsync(RaftPeer peer, CancellationToken cancellationToken)
    {
        PeerBuffer message = RaftMessage.Create(peer.Header(RaftMessageKind.SnapshotProgress, default), 0);
        using PeerBuffer reply =
            await peer.RequestAsync(message, bulk: true, group.Node.ElectionTimeoutMax, cancellationToken).ConfigureAwait(false);
        long index = BinaryPrimitives.ReadInt64LittleEndian(peer.Read(reply, RaftMessageKind.SnapshotProgress, bodyBytes: 8).Body.Span);
        return index > 0 ? new LogIndex(index) : null;
    }

    /// <summary>Asks whether the replica has space for a snapshot. Returns false if it has reached the log's start meanwhile.</summary>
    private async ValueTask<bool> InquireAsync(RaftLeadership leadership, RaftPeer peer, CancellationToken cancellationToken)
    {
        if (!group.Options.CanReadSnapshot(group.Shard))
            throw new ReplicaUnavailableException($"{peer} needs a snapshot, which cannot be read while the cold storage is down.");
        LogIndex first = new(Math.Max(1, group.Retention.First.Value));
        PeerBuffer message = RaftMessage.Create(peer.Header(RaftMessageKind.SnapshotBegin, leadership.Term), 32);
        RaftMessage.Write(message, InquiryTransfer);
        RaftMessage.Write(message, first.Value);
        RaftMessage.Write(message, 0L);

        // The shard may have shrunk since a snapshot was refused.
        RaftMessage.Write(message, Math.Min(Volatile.Read(ref _copyBytes), group.OpenedAs.SnapshotBytes?.Invoke() ?? long.MaxValue));
        using PeerBuffer reply =
            await peer.RequestAsync(message, bulk: true, group.Node.ElectionTimeoutMax, cancellationToken).ConfigureAwait(false);
        switch ((SnapshotResult)peer.Read(reply, RaftMessageKind.SnapshotBegin, bodyBytes: 1).Body.Span[0])
        {
            case SnapshotResult.Accepted:
                return true;
            case SnapshotResult.NotNeeded:
                leadership.Of(peer.Ordinal).OnAcknowledged(first, Stopwatch.GetTimestamp());
                return false;
            default:
                throw new ReplicaUnavailableException($"{peer} would not accept a snapshot now.");
        }
    }
}
