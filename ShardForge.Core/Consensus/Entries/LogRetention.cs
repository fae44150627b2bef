using System.Buffers.Binary;
using System.Diagnostics;
using ShardForge.Common;
using ShardForge.Consensus.Members;
using ShardForge.Consensus.Messages;
using ShardForge.Consensus.NodeLog;
using ShardForge.Network;

namespace ShardForge.Consensus.Entries;

/// <summary>
/// Decides how far a replica compacts its log, and which compacted entries it retains for replicas that are absent or catching up (R240).
/// </summary>
/// <remarks><code>
///  dropped | retained log: files of the replica | node log: tail for lagging members | not durable in the state machine |
///        First                           CompactedIndex                           released (R32)
/// </code>
/// An entry moves to the <see cref="RetainedLog"/> before it is compacted, if some replica lacks it and can still be served from here. A
/// replica without a retained log has only the tail. The files are read and written on a thread of the node.
/// </remarks>
internal sealed class LogRetention(RaftGroup group)
{
    /// <summary>The retained log for an absent member may be this share of the shard's size. Beyond it, a snapshot is cheaper.</summary>
    private const double ShardShare = 0.75;

    /// <summary>The most blocks that one pass writes, so that other groups and readers get the thread in between.</summary>
    private const int PassBlocksMax = 16;

    private const long FileBytesMax = 64 * 1024 * 1024;

    /// <summary>From this many members on, a group commits while two are absent.</summary>
    private const int MembersForTwoAbsent = 5;

    private readonly IReplicaLog _log = group.Log.Stored;
    private readonly LogTail _tail = new(group.Options.LogTailBytesMax);
    private readonly RetainedLog? _retained =
        group.OpenedAs.RetainedLogDirectory is { } directory ? new(group.Options.FileSystem, directory) : null;

    private long _released;                 // durable in the state machine
    private long _releasedAtTick, _settled; // what was released at the last health check, and at the one before
    private long _heldByAll;                // the highest committed index that all members are known to have, or 0
    private long _firstAtOpen;              // stands in for _heldByAll while that is unknown
    private long _relayed = long.MaxValue;  // the pin of which the other members were told last
    private long _countedBytes;             // this replica's part of RaftNode.RetainedLogBytes; used by the file thread
    private int _isPassQueued;
    private bool _isLeaderUnaware;          // whether an append has shown that its sender lacks _heldByAll

    public LogPins Pins { get; } = new(group);

    /// <summary>The index after which this replica has all entries. A follower that is behind it needs a snapshot.</summary>
    public LogIndex First => _log.CompactedIndex is var compacted && _retained?.Range is { } range
        && range.Last >= compacted && range.After < compacted ? range.After : compacted;

    /// <summary>Whether some member lacks entries that this replica no longer has.</summary>
    public bool HasOvertakenMember => HeldByAll() < First.Value;

    /// <summary>The index that all members are known to have, or 0. A leader passes it on, because a restart forgets it.</summary>
    public LogIndex KnownHeldByAll => group.Leader.HeldByAll() is { Value: > 0 } matched ? matched : new(Volatile.Read(ref _heldByAll));

    /// <summary>Finds the retained log of an earlier run. Does blocking file I/O.</summary>
    public void Open()
    {
        if (_retained is not null)
            UseFiles(retained => retained.Open(_log));
        _firstAtOpen = First.Value;
    }

    /// <summary>Gives up this replica's part of the node's disk budget, after its last pass.</summary>
    public void Close() => group.Node.AddRetainedLogBytes(-Interlocked.Exchange(ref _countedBytes, 0));

    /// <summary>Records the index up to which, according to the leader, all members have the entries.</summary>
    /// <remarks>The leader counts entries that are not on its own disk yet, so only committed ones are believed.</remarks>
    public void SetHeldByAll(in RaftAppendHead head)
    {
        Atomic.Raise(ref _heldByAll, Math.Min(head.KeptFrom.Value, head.Commit.Value));
        Volatile.Write(ref _isLeaderUnaware, head.KeptFrom == default && Volatile.Read(ref _heldByAll) > 0);
    }

    /// <inheritdoc cref="IRaftGroup.ReleaseLog"/>
    public void Release(LogIndex index)
    {
        Atomic.Raise(ref _released, index.Value);
        if (Compact())
            QueuePass();
    }

    /// <summary>Records the applied index, and the bytes applied since the previous call. Only the apply loop calls this.</summary>
    public void OnApplied(LogIndex index, long bytes) => _tail.Note(index, bytes);

    /// <summary>
    /// Releases the cached payloads of applied entries that all members have. Kept longer, they would survive garbage collections and
    /// lengthen the pauses.
    /// </summary>
    public void EvictPayloads(LogIndex applied) => _log.EvictPayloads(new(Math.Min(applied.Value, HeldByAll())));

    /// <summary>The periodic work: compacts the log, keeps the retained log within its limits, and renews the pins of the others.</summary>
    public void Review()
    {
        Volatile.Write(ref _settled, Interlocked.Exchange(ref _releasedAtTick, Volatile.Read(ref _released)));
        if (Compact() || _retained?.Range is not null)
            QueuePass();
        RelayPins();
    }

    /// <summary>Reads the next entries after an index from either log. Returns null if this replica no longer has them.</summary>
    public async ValueTask<EntryBatch?> ReadAfterAsync(LogIndex previous)
    {
        EntryBatch? batch = EntryBatch.Read(_log, previous, _log.LastIndex, group.Options.AppendBytesMax);
        if (batch is null && _retained is not null && previous >= First)
        {
            await group.Node.RetainedLogFiles.RunAsync(_ => UseFiles(retained => batch = retained.ReadAfter(previous)))
                .ConfigureAwait(false);
        }

        return batch;
    }

    /// <summary>Tells the other members which entries a copy in progress needs, because any of them may be the next leader.</summary>
    /// <remarks>The message also tells a leader that has restarted how far an absent member had got.</remarks>
    public void RelayPins()
    {
        long lowest = Pins.Lowest(LogPinKind.Sending, First.Value);
        bool tellsLeader = Interlocked.Exchange(ref _isLeaderUnaware, value: false);
        if (Interlocked.Exchange(ref _relayed, lowest) == long.MaxValue && lowest == long.MaxValue && !tellsLeader)
            return;
        foreach (RaftPeer peer in group.Members.View.Remote)
        {
            if (!group.Link.IsDown(peer.Member.NodeId))
                group.Jobs.Add(RelayPinAsync(peer, lowest));
        }
    }

    /// <summary>Handles another member's pin, which lasts for a while unless that member renews or ends it.</summary>
    public PeerBuffer OnPin(in RaftHeader header, ReadOnlySpan<byte> body)
    {
        if (body.Length < 16)
            throw new InvalidDataException($"A request to pin the log has {body.Length} bytes; it needs 16.");
        Atomic.Raise(ref _heldByAll, BinaryPrimitives.ReadInt64LittleEndian(body[8..]));
        Pins.Set($"member-{header.Sender}", new(BinaryPrimitives.ReadInt64LittleEndian(body)), LogPinKind.Relayed,
            Stopwatch.GetTimestamp() + Ticks.Of(group.Options.SnapshotProgressTimeout));
        return RaftMessage.Answer(header.Kind, RaftAnswerCode.Ok, default);
    }

    // A failure is ignored, because the next health check repeats the request.
    private async Task RelayPinAsync(RaftPeer peer, long index)
    {
        PeerBuffer message = RaftMessage.Create(peer.Header(RaftMessageKind.PinLog, default), 16);
        RaftMessage.Write(message, index);
        RaftMessage.Write(message, Volatile.Read(ref _heldByAll));
        (await peer.RequestAsync(message, bulk: false, group.Node.ElectionTimeoutMax, group.Stopping).ConfigureAwait(false)).Dispose();
    }

    /// <summary>The index that all members have. A new leader goes by its predecessor's word until all have answered.</summary>
    private long HeldByAll()
    {
        long matched = group.Leader.HeldByAll().Value;
        if (matched > 0)
        {
            Atomic.Raise(ref _heldByAll, Math.Min(matched, group.Log.Committed.Value));
            return matched;
        }

        return Volatile.Read(ref _heldByAll) is > 0 and var held ? held : _firstAtOpen;
    }

    /// <summary>The index after which some replica lacks entries that it can still get from here, or <see cref="long.MaxValue"/>.</summary>
    private long NeededAfter()
    {
        long first = First.Value, held = HeldByAll();

        // Only the position of the member that is furthest behind is known. If that one needs a snapshot, a second may be anywhere.
        // So may the first, until this replica has heard of it after a restart.
        bool isUnsure = group.Members.View.Members.Count >= MembersForTwoAbsent || Volatile.Read(ref _heldByAll) == 0;
        long absent = held >= first ? held : isUnsure ? first : long.MaxValue;
        return Math.Min(absent, Pins.Lowest(LogPinKind.CatchUp, first));
    }

    /// <summary>
    /// The index up to which entries should leave the node log: they are durable in the state machine, and either on all members or older
    /// than the tail. The tail shrinks when the tails of all groups make the node log too large (R30). With a retained log it also ends
    /// after a second or two, so that the node log does not rewrite it.
    /// </summary>
    private long Compactable()
    {
        long notNeeded = Math.Max(HeldByAll(), Math.Max(_tail.DroppableIndex.Value, _log.GivenUpIndex.Value));
        if (_retained is not null)
            notNeeded = Math.Max(notNeeded, Math.Min(Volatile.Read(ref _settled), KeptWithoutRoom()));
        long released = Math.Min(Volatile.Read(ref _released), _log.DurableIndex.Value);
        long pinned = Math.Min(
            Pins.Lowest(IsTooLong ? LogPinKind.Firm : LogPinKind.Firm | LogPinKind.Local),
            _retained is null && !IsTooLong ? Pins.Lowest(LogPinKind.CatchUp, _log.CompactedIndex.Value) : long.MaxValue);
        return Math.Min(Math.Min(released, notNeeded), pinned);
    }

    // A leader without room has no retained log. A follower that is a moment behind would need a snapshot, which its disk may not hold.
    private long KeptWithoutRoom() => group.Options.HasRoom() || group.Leader.Current is not { } leadership ? long.MaxValue
        : group.Members.View.Remote.Where(peer => !group.Link.IsDown(peer.Member.NodeId))
            .Select(peer => leadership.Of(peer.Ordinal).Matched.Value).Where(matched => matched >= _log.CompactedIndex.Value)
            .DefaultIfEmpty(long.MaxValue).Min();

    private bool IsTooLong => _log.EntryBytes > group.Options.PinnedLogBytesMax;

    /// <summary>Compacts the entries that nobody needs or that the retained log has. Returns whether more must be moved there.</summary>
    private bool Compact(bool retains = true)
    {
        if (Volatile.Read(ref _released) <= _log.CompactedIndex.Value || group.IsStopped)
            return false;
        long wanted = Compactable(), target = wanted;
        if (retains && _retained is not null && !IsTooLong && group.Options.HasRoom())
            target = Math.Min(wanted, Math.Max(NeededAfter(), _retained.Range?.Last.Value ?? 0));
        try
        {
            if (target > _log.CompactedIndex.Value)
                _log.Compact(new LogIndex(target));
        }
        catch (Exception error)
        {
            group.OnLogFailed(error);
            return false;
        }

        return wanted > Math.Max(target, _log.CompactedIndex.Value);
    }

    private void QueuePass()
    {
        if (Interlocked.Exchange(ref _isPassQueued, 1) == 0)
            group.Jobs.Add(RunPassesAsync());
    }

    // If the thread refuses the work, the next health check asks again.
    private async Task RunPassesAsync()
    {
        try
        {
            bool hasMore;
            do
            {
                bool retains = false;
                await group.Node.RetainedLogFiles.RunAsync(_ => UseFiles(retained => retains = Pass(retained))).ConfigureAwait(false);
                hasMore = Compact(retains);
            }
            while (hasMore);
        }
        finally
        {
            Volatile.Write(ref _isPassQueued, 0);
        }
    }

    /// <summary>Deletes the files that are unneeded or over the limits, and moves entries. Returns false if the disk is short.</summary>
    private bool Pass(RetainedLog retained)
    {
        if (group.IsStopped)
            return true;

        // The retained logs of a node take at most as much as they leave free.
        long passBytes = PassBlocksMax * group.Options.AppendBytesMax;
        bool hasRoom = group.Options.HasRoom()
            && group.Options.HasRoomFor(group.Node.RetainedLogBytes + Math.Min(passBytes, _log.EntryBytes));
        if (!hasRoom || retained.Range is not { } before || before.Last < _log.CompactedIndex)
            retained.Clear();
        if (!hasRoom)
            return false;

        LogIndex needed = new(NeededAfter()), wanted = new(Compactable());
        while (retained.TryDropOldest(needed))
        {
        }

        long limit = Math.Max(group.Options.LogTailBytesMax, (long)(ShardShare * (group.OpenedAs.SnapshotBytes?.Invoke() ?? 0)));
        LogIndex at = retained.Range?.Last ?? needed;
        for (int blocks = 0; blocks < PassBlocksMax && at < wanted; blocks++)
        {
            if (EntryBatch.Read(_log, at, wanted, group.Options.AppendBytesMax) is not { } batch)
                break;
            retained.Append(at, batch.PreviousTerm, batch.Entries.Span, Math.Min(limit / 8, FileBytesMax));
            at = retained.Range!.Last;
        }

        // Compact first, or the entries that are dropped below would count as needed, and be moved again.
        Compact();
        LogIndex pinned = new(Pins.Lowest(LogPinKind.CatchUp, First.Value));
        while (retained.Range?.Bytes > limit && retained.TryDropOldest(pinned))
        {
        }

        return true;
    }

    /// <summary>Works on the retained log, and gives it up after any error. That costs at most a snapshot.</summary>
    private void UseFiles(Action<RetainedLog> work)
    {
        RetainedLog retained = _retained!;
        try
        {
            work(retained);
        }
        catch (Exception error) when (error is not InvariantViolatedException)
        {
            RaftLogMessages.RetainedLogDropped(group.Options.Logger, group.Shard, group.LocalReplica, error);
            try
            {
                retained.Clear();
            }
            catch (Exception again) when (again is IOException or UnauthorizedAccessException)
            {
                // The next pass or the next open deletes the files.
            }
        }

        long bytes = retained.Range?.Bytes ?? 0;
        group.Node.AddRetainedLogBytes(bytes - Interlocked.Exchange(ref _countedBytes, bytes));
    }
}
