using System.Buffers.Binary;
using System.Diagnostics;
using System.Text;
using ShardForge.Common;
using ShardForge.Consensus.Members;
using ShardForge.Consensus.Messages;
using ShardForge.Consensus.NodeLog;
using ShardForge.Network;

namespace ShardForge.Consensus.Snapshots;

/// <summary>
/// The follower's side of a snapshot transfer: begin, receive chunks, install. <see cref="SnapshotSender"/> describes the whole protocol.
/// </summary>
/// <remarks>
/// All heavy work is done before DotNext's lock is taken. File I/O runs on the node's snapshot thread, which also owns the transfer's
/// state.
/// </remarks>
internal sealed class SnapshotReceiver(RaftGroup group)
{
    private readonly IReplicaLog _log = group.Log.Stored;
    private IncomingSnapshot? _incoming;            // changed only by the snapshot thread
    private long _lastGeneration;                   // the highest generation begun; owned by the snapshot thread
    private long _incomingHeardAt;
    private volatile Refusal? _refused;

    /// <inheritdoc cref="IRaftGroup.RefusedSnapshotBytes"/>
    public long RefusedBytes => _refused is { } refused && refused.Index > group.Log.Committed ? refused.Bytes : 0;

    public async ValueTask<PeerBuffer> OnBeginAsync(RaftHeader header, ReadOnlyMemory<byte> body, CancellationToken cancellationToken)
    {
        (long transfer, LogIndex index, Term term) = ReadSnapshotHead(body);
        long bytes = BinaryPrimitives.ReadInt64LittleEndian(body.Span[24..]);
        ISnapshotConverter? converter = group.StateMachine.SnapshotConverter;
        SnapshotForm form = ChooseForm(body.Span[32..], converter);
        if (header.Term == default)
            throw new InvalidDataException("A snapshot's begin message has no term, but only a leader may begin one.");
        if (await FollowAsync(header, index, cancellationToken).ConfigureAwait(false) is { } refusal)
            return refusal;
        bool isAccepted = await group.Node.SnapshotFiles.RunAsync(disk =>
        {
            // Discard a partial snapshot when a new transfer begins, or when an inquiry finds too little space. An inquiring leader has no
            // transfer in progress.
            if (transfer != SnapshotSender.InquiryTransfer || !group.Options.HasRoomFor(bytes))
                DiscardIncoming(disk);
            if (!group.Options.HasRoomFor(bytes))
            {
                if (transfer != SnapshotSender.InquiryTransfer)
                    RaftLogMessages.NoRoomForSnapshot(group.Options.Logger, group.Shard, group.LocalReplica, bytes);
                _refused = new(bytes, index);
                return false;
            }

            if (transfer == SnapshotSender.InquiryTransfer)
                return true;
            _refused = null;
            Volatile.Write(ref _incomingHeardAt, Stopwatch.GetTimestamp());
            _lastGeneration = Math.Max(_lastGeneration, _log.Generation) + 1;
            _incoming = new IncomingSnapshot(
                header.Sender, transfer, index, term, _lastGeneration, group.StateMachine.GetGenerationDirectory(_lastGeneration))
            {
                Converter = form == SnapshotForm.Stream ? converter : null,
            };
            return TryFill(disk, incoming => incoming.Prepare(disk));
        }).ConfigureAwait(false);
        PeerBuffer answer =
            RaftMessage.Answer(header.Kind, _log.Term, (byte)(isAccepted ? SnapshotResult.Accepted : SnapshotResult.Rejected));
        if (form != SnapshotForm.Unstated)
        {
            answer.GetSpan(1)[0] = (byte)form;
            answer.Advance(1);
        }

        return answer;
    }

    private static SnapshotForm ChooseForm(ReadOnlySpan<byte> leadersEngine, ISnapshotConverter? converter)
    {
        if (leadersEngine.IsEmpty || converter is null)
            return SnapshotForm.Unstated;
        if (leadersEngine.Length < 2 || leadersEngine.Length < 2 + BinaryPrimitives.ReadUInt16LittleEndian(leadersEngine))
            throw new InvalidDataException("A snapshot's begin message ends inside the name of its engine.");
        string name = Encoding.UTF8.GetString(leadersEngine.Slice(2, BinaryPrimitives.ReadUInt16LittleEndian(leadersEngine)));
        return string.Equals(name, converter.Engine, StringComparison.Ordinal) ? SnapshotForm.Files : SnapshotForm.Stream;
    }

    public async ValueTask<PeerBuffer> OnChunkAsync(RaftHeader header, ReadOnlyMemory<byte> body, CancellationToken cancellationToken)
    {
        const int FixedBytes = 23;
        ReadOnlySpan<byte> bytes = body.Span;
        if (bytes.Length < FixedBytes || bytes.Length < FixedBytes + BinaryPrimitives.ReadUInt16LittleEndian(bytes[21..]))
            throw new InvalidDataException($"A snapshot chunk of {bytes.Length} bytes is too short.");
        long transfer = BinaryPrimitives.ReadInt64LittleEndian(bytes);
        long offset = BinaryPrimitives.ReadInt64LittleEndian(bytes[8..]);
        uint crc = BinaryPrimitives.ReadUInt32LittleEndian(bytes[16..]);
        bool isLastOfFile = bytes[20] == 1;
        int nameBytes = BinaryPrimitives.ReadUInt16LittleEndian(bytes[21..]);
        string name = Encoding.UTF8.GetString(bytes.Slice(FixedBytes, nameBytes));
        ReadOnlyMemory<byte> content = body[(FixedBytes + nameBytes)..];
        if (Crc32C.Compute(content.Span) is uint computed && computed != crc)
            throw new InvalidDataException($"A snapshot chunk for {name} at {offset:N0}: CRC-32C stored {crc:x8}, computed {computed:x8}.");

        if (await FollowAsync(header, group.Log.Committed.Next, cancellationToken).ConfigureAwait(false) is { } refusal)
            return refusal;
        bool isTaken = await group.Node.SnapshotFiles.RunAsync(disk =>
            _incoming is { IsInstalling: false } current && current.Is(header.Sender, transfer) && TryFill(disk, incoming =>
            {
                incoming.Write(disk, name, offset, content.Span, isLastOfFile);

                // An older leader sends its files whatever this node's engine is. Once installed, they would stop the replica for good.
                if (isLastOfFile)
                    group.StateMachine.SnapshotConverter?.CheckFiles(incoming.Generation);
                Volatile.Write(ref _incomingHeardAt, Stopwatch.GetTimestamp());
            })).ConfigureAwait(false);
        return RaftMessage.Answer(header.Kind, _log.Term, (byte)(isTaken ? SnapshotResult.Accepted : SnapshotResult.Rejected));
    }

    public async ValueTask<PeerBuffer> OnInstallAsync(RaftHeader header, ReadOnlyMemory<byte> body, CancellationToken cancellationToken)
    {
        const int FixedBytes = 40;
        (long transfer, LogIndex index, Term term) = ReadSnapshotHead(body);
        if (body.Length < FixedBytes)
            throw new InvalidDataException($"A snapshot install message of {body.Length} bytes is too short.");
        long stated = BinaryPrimitives.ReadInt64LittleEndian(body.Span[24..]);
        int fileCount = BinaryPrimitives.ReadInt32LittleEndian(body.Span[32..]);
        uint crc = BinaryPrimitives.ReadUInt32LittleEndian(body.Span[36..]);
        byte[] configuration = body[FixedBytes..].ToArray();
        RaftConfiguration.Decode(configuration);
        if (await FollowAsync(header, index, cancellationToken).ConfigureAwait(false) is { } refusal)
            return refusal;

        // A sender that no longer leads completes the transfer in the name of the present leader, whose log covers the snapshot (R242).
        bool isFromLeader = header.Term != default;
        RaftStatus status = group.Status;
        (ReplicaId? leader, Term leadersTerm) = isFromLeader ? (header.Sender, header.Term) : (status.Leader, status.Term);
        if (leader is null || leader == group.LocalReplica)
            return RaftMessage.Answer(header.Kind, _log.Term, (byte)SnapshotResult.Later);

        IncomingSnapshot? staged = await group.Node.SnapshotFiles.RunAsync(disk =>
        {
            IncomingSnapshot? incoming = _incoming;
            if (incoming is not { IsInstalling: false } || !incoming.Is(header.Sender, transfer) || incoming.Index != index
                || incoming.Term != term)
                return null;
            if (incoming.Bytes != stated || incoming.FileCount != fileCount || incoming.Crc != crc)
            {
                throw new InvalidDataException($"Expected a snapshot of {stated:N0} bytes in {fileCount} files with CRC-32C {crc:x8}; " +
                    $"received {incoming.Bytes:N0} bytes in {incoming.FileCount} files with {incoming.Crc:x8}.");
            }

            if (!TryFill(disk, filled => filled.Complete(disk)))
                return null;
            incoming.IsInstalling = true;
            return incoming;
        }).ConfigureAwait(false);
        if (staged is null)
            return RaftMessage.Answer(header.Kind, _log.Term, (byte)SnapshotResult.Rejected);

        RaftSnapshot snapshot = new()
        {
            Index = index,
            Term = term,
            Configuration = configuration,
            Directory = staged.Directory,
            Generation = staged.Generation,
        };
        (Term Term, bool IsInstalled) result;
        try
        {
            // As with an append, a broken link must not cancel this: the snapshot's configuration takes effect once the log has it.
            result = await group.Election.OnSnapshotAsync(leader.Value, leadersTerm, snapshot, group.Stopping).ConfigureAwait(false);
        }
        catch (Exception error) when (error is OperationCanceledException or OverloadedException)
        {
            // Nothing was recorded: the replica is closing, the disk is full, or the covered entries were committed meanwhile.
            await AbortInstallAsync(staged, mayBeRetried: false).ConfigureAwait(false);
            if (index <= group.Log.Committed)
                return RaftMessage.Answer(header.Kind, header.Term, (byte)SnapshotResult.NotNeeded);
            throw;
        }

        if (result.IsInstalled)
        {
            await group.Members.SwitchAsync(group.Stopping).ConfigureAwait(false);
            RaftLogMessages.SnapshotInstalled(group.Options.Logger, group.Shard, group.LocalReplica, index, staged.Generation);
            return RaftMessage.Answer(header.Kind, result.Term, (byte)SnapshotResult.Accepted);
        }

        bool isStale = result.Term > leadersTerm;
        await AbortInstallAsync(staged, mayBeRetried: isStale).ConfigureAwait(false);
        SnapshotResult outcome = !isStale && index <= group.Log.Committed ? SnapshotResult.NotNeeded
            : isStale && !isFromLeader ? SnapshotResult.Later : SnapshotResult.Rejected;
        return RaftMessage.Answer(header.Kind, result.Term, (byte)outcome);
    }

    /// <summary>Tells a leader the index of the snapshot that is arriving, or 0 if there is none or its sender is silent.</summary>
    /// <remarks>The more time a transfer has taken, the longer its sender may be silent before the leader starts over.</remarks>
    public PeerBuffer OnProgress(in RaftHeader header)
    {
        long index = 0, heardAt = Volatile.Read(ref _incomingHeardAt);
        if (Volatile.Read(ref _incoming) is { } incoming && incoming.Index > group.Log.Committed)
        {
            long patience = Math.Max(Ticks.Of(group.Node.ElectionTimeoutMin * 10),
                Math.Min(heardAt - incoming.BegunAt, Ticks.Of(group.Options.SnapshotProgressTimeout)));
            if (Stopwatch.GetTimestamp() - heardAt < patience)
                index = incoming.Index.Value;
        }

        PeerBuffer answer = RaftMessage.Answer(header.Kind, RaftAnswerCode.Ok, default, 8);
        RaftMessage.Write(answer, index);
        return answer;
    }

    /// <summary>Takes a snapshot back that the log has not recorded. It is kept for a retry unless another has replaced it.</summary>
    private Task AbortInstallAsync(IncomingSnapshot staged, bool mayBeRetried) => group.Node.SnapshotFiles.RunAsync(disk =>
    {
        staged.IsInstalling = false;
        if (_incoming != staged)
            Discard(disk, staged);
        else if (!mayBeRetried)
            DiscardIncoming(disk);
    });

    /// <summary>
    /// Runs a step of the incoming snapshot, and discards the snapshot if the disk is full or fails. A failed fsync must not be retried
    /// (R35), and a snapshot that cannot complete should not hold space that other writers need. A stream is discarded after any error,
    /// because the engine may have taken a part of the chunk.
    /// </summary>
    private bool TryFill(IFileSystem disk, Action<IncomingSnapshot> work)
    {
        try
        {
            work(_incoming!);
            return true;
        }
        catch (Exception error) when (error is IOException || _incoming!.Converter is not null)
        {
            RaftLogMessages.SnapshotFailed(group.Options.Logger, group.Shard, group.LocalReplica, _incoming!.Bytes, error);
            DiscardIncoming(disk);
            return false;
        }
    }

    private void DiscardIncoming(IFileSystem disk)
    {
        IncomingSnapshot? incoming = _incoming;
        _incoming = null;
        if (incoming is { IsInstalling: false })
            Discard(disk, incoming);
    }

    private void Discard(IFileSystem disk, IncomingSnapshot incoming)
    {
        try
        {
            incoming.Discard(disk);
        }
        catch (Exception error) when (error is IOException or UnauthorizedAccessException)
        {
            // No log record names the directory, so the next installed snapshot or the replica's next open removes it (R33).
            RaftLogMessages.SnapshotNotDiscarded(group.Options.Logger, group.Shard, group.LocalReplica, incoming.Generation, error);
        }
    }

    /// <summary>Discards a partial snapshot that is obsolete or has been silent for long. A sender that gives up does not say so.</summary>
    public async Task DiscardSilentAsync()
    {
        if (Volatile.Read(ref _incoming) is null || !IsSilent())
            return;
        try
        {
            await group.Node.SnapshotFiles.RunAsync(disk =>
            {
                if (IsSilent())
                    DiscardIncoming(disk);
            }).ConfigureAwait(false);
        }
        catch (Exception error) when (error is ObjectDisposedException or OverloadedException)
        {
            // The node is closing, or the thread is busy and the next health check retries.
        }

        bool IsSilent() => Volatile.Read(ref _incoming)?.Index <= group.Log.Committed
            || Stopwatch.GetElapsedTime(Volatile.Read(ref _incomingHeardAt)) > group.Options.SnapshotProgressTimeout
                + (group.Options.HasRoom() ? group.Options.SnapshotResumeTimeout : group.Options.SnapshotProgressTimeout);
    }

    /// <summary>
    /// Treats a leader's message as its heartbeat. Returns a response if the sender's term is stale or the snapshot is not needed, or null
    /// to continue.
    /// </summary>
    private async ValueTask<PeerBuffer?> FollowAsync(RaftHeader header, LogIndex index, CancellationToken cancellationToken)
    {
        if (header.Term != default)
        {
            group.Candidacy.EndCampaign();
            Term term = await group.Election.OnHeartbeatAsync(header.Sender, header.Term, cancellationToken).ConfigureAwait(false);
            if (term > header.Term)
                return RaftMessage.Answer(header.Kind, term, (byte)SnapshotResult.Rejected);
            group.Feed.OnLeaderHeard(header.Sender, header.Term);
        }

        return index <= group.Log.Committed ? RaftMessage.Answer(header.Kind, header.Term, (byte)SnapshotResult.NotNeeded) : null;
    }

    private static (long Transfer, LogIndex Index, Term Term) ReadSnapshotHead(ReadOnlyMemory<byte> body)
    {
        ReadOnlySpan<byte> bytes = body.Span;
        if (bytes.Length < 32)
            throw new InvalidDataException($"A snapshot header of {bytes.Length} bytes is too short; it needs 32.");
        return (
            BinaryPrimitives.ReadInt64LittleEndian(bytes),
            new LogIndex(BinaryPrimitives.ReadInt64LittleEndian(bytes[8..])),
            new Term(BinaryPrimitives.ReadInt64LittleEndian(bytes[16..])));
    }

    public Task CloseAsync() => _incoming is null ? Task.CompletedTask : group.Node.SnapshotFiles.RunAsync(DiscardIncoming);

    /// <summary>The size of a snapshot that did not fit on the disk, and an index that it includes.</summary>
    private sealed record Refusal(long Bytes, LogIndex Index);
}
