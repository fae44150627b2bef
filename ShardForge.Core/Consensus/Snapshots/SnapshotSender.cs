using System.Buffers;
using System.Diagnostics;
using ShardForge.Common;
using ShardForge.Consensus.Entries;
using ShardForge.Consensus.Members;
using ShardForge.Consensus.Messages;
using ShardForge.Network;

namespace ShardForge.Consensus.Snapshots;

/// <summary>Sends a snapshot in chunks to a follower whose missing entries were compacted (Raft's InstallSnapshot).</summary>
/// <remarks><code>
/// leader    a round finds the entries compacted ──► SnapshotCreator: the apply loop writes a snapshot, and the log after it is pinned
///           SendAsync: begin, chunks (each answered), install ──► the snapshot is deleted
/// follower  begin: create a new generation's directory; chunks: write the files, and fsync each at its end
///           install: fsync the directory; under DotNext's lock, log the generation (the commit point, R33); the apply loop opens it
/// </code>
/// The leader holds one chunk in memory and sends the next when the follower has written it, so the slower disk or
/// <see cref="SnapshotRateLimiter"/> sets the speed. After a broken link, the last chunk or install is resent and the transfer resumes; a
/// follower that restarted needs a new transfer. Each chunk also acts as a heartbeat, since the follower gets no appends meanwhile. A
/// follower that already has the covered entries says so, or DotNext would resend the snapshot forever.
/// <para>The begin message names the leader's storage engine. A follower with another engine asks for a stream of keys and values, which is
/// read from the snapshot while it is sent (<see cref="ISnapshotConverter"/>).</para>
/// </remarks>
internal sealed class SnapshotSender(RaftGroup group)
{
    /// <summary>The transfer number of an inquiry, which asks whether a snapshot would be accepted before one is written.</summary>
    public const long InquiryTransfer = 0;

    /// <summary>The file name under which the chunks of a stream are sent.</summary>
    private const string StreamName = "entries";

    /// <summary>The pause after finding a follower that needs an upgrade, since each attempt writes a snapshot.</summary>
    private static readonly TimeSpan s_outdatedPause = TimeSpan.FromSeconds(1);

    /// <summary>How long a chunk or the install is retried over a broken link before the transfer is abandoned.</summary>
    private static readonly TimeSpan s_resumeLimit = TimeSpan.FromSeconds(5);
    private static readonly TimeSpan s_resumePause = TimeSpan.FromMilliseconds(20);

    private long _lastTransfer = Stopwatch.GetTimestamp();         // so that transfer numbers differ between runs
    private long _copyBytes;                // the last snapshot's size, as an estimate of the next

    /// <summary>Sends a snapshot to a follower. The timeout applies to each step, not to the whole transfer.</summary>
    /// <exception cref="ReplicaUnavailableException">The follower stopped responding.</exception>
    public async ValueTask<(Term Term, SnapshotResult Result)> SendAsync(
        RaftPeer peer, Term term, RaftSnapshot snapshot, CancellationToken cancellationToken)
    {
        Follower? follower = group.Leader.In(term)?.Of(peer.Ordinal);
        follower?.BeginSnapshot();
        try
        {
            return await group.Options.Tasks.RunAsync("snapshot", $"to node {peer.Member.NodeId}", group.Shard.Value, async job =>
            {
                (Term, SnapshotResult Result) answer =
                    await SendFilesAsync(peer, term, snapshot, job, cancellationToken).ConfigureAwait(false);
                job.Error = answer.Result == SnapshotResult.Rejected ? $"Node {peer.Member.NodeId} rejected the snapshot." : null;
                return answer;
            }).ConfigureAwait(false);
        }
        finally
        {
            follower?.EndSnapshot();
        }
    }

    /// <summary>
    /// Whether any member that needs a snapshot responds and has space for it. This is checked before one is written, because DotNext
    /// requests a snapshot in every round, even for a member that is down, and does not say for whom.
    /// </summary>
    public async ValueTask<bool> AnyFollowerNeedsSnapshotAsync(CancellationToken cancellationToken)
    {
        if (group.Leader.Current is not { } leadership)
            return false;
        foreach (RaftPeer peer in group.Members.View.Remote)
        {
            Follower follower = leadership.Of(peer.Ordinal);
            if (follower.Matched >= group.Log.Stored.CompactedIndex || follower.State == FollowerState.ReceivingSnapshot)
                continue;
            if (await WouldAcceptSnapshotAsync(peer, leadership.Term, cancellationToken).ConfigureAwait(false))
                return true;
        }

        return false;
    }

    /// <summary>Whether a replica responds and has space for a snapshot.</summary>
    public async ValueTask<bool> WouldAcceptSnapshotAsync(RaftPeer peer, Term term, CancellationToken cancellationToken)
    {
        if (!group.Options.CanReadSnapshot(group.Shard))
            return false;
        PeerBuffer message = RaftMessage.Create(peer.Header(RaftMessageKind.SnapshotBegin, term), 32);
        RaftMessage.Write(message, InquiryTransfer);
        RaftMessage.Write(message, group.Applying.Applied.Value);
        RaftMessage.Write(message, 0L);
        RaftMessage.Write(message, Volatile.Read(ref _copyBytes));
        try
        {
            using PeerBuffer reply = await peer.RequestAsync(message, bulk: true, group.Node.ElectionTimeoutMin,
                cancellationToken).ConfigureAwait(false);
            return (SnapshotResult)peer.Read(reply, RaftMessageKind.SnapshotBegin, bodyBytes: 1).Body.Span[0] != SnapshotResult.Rejected;
        }
        catch (ReplicaUnavailableException)
        {
            return false;
        }
    }

    private async ValueTask<(Term Term, SnapshotResult Result)> SendFilesAsync(
        RaftPeer peer, Term term, RaftSnapshot snapshot, BackgroundJob job, CancellationToken cancellationToken)
    {
        IReadOnlyList<(string Name, long Bytes)> files =
            await group.Node.SnapshotFiles.RunAsync(disk => SnapshotFileThread.List(disk, snapshot.Directory)).ConfigureAwait(false);
        long bytes = files.Sum(static file => file.Bytes), sent = 0;
        job.ShowProgress("bytes", () => (Volatile.Read(ref sent), Math.Max(bytes, Volatile.Read(ref sent))));
        Volatile.Write(ref _copyBytes, bytes);
        long transfer = Interlocked.Increment(ref _lastTransfer);
        ISnapshotConverter? converter = group.StateMachine.SnapshotConverter;
        SnapshotForm form = SnapshotForm.Unstated;
        (Term, SnapshotResult Result) answer = await AskAsync(RaftMessageKind.SnapshotBegin, WriteBegin, 64).ConfigureAwait(false);
        if (answer.Result != SnapshotResult.Accepted)
            return answer;
        if (form == SnapshotForm.Unstated && converter is { NeedsConvertingFollower: true })
        {
            await Task.Delay(s_outdatedPause, cancellationToken).ConfigureAwait(false);
            throw new ReplicaUnavailableException(
                $"Node {peer.Member.NodeId} runs a version that cannot take a snapshot of the engine '{converter.Engine}'. Upgrade it.");
        }

        uint crc = 0, fileCount = 0;
        byte[] chunk = ArrayPool<byte>.Shared.Rent(group.Options.SnapshotChunkBytes);
        try
        {
            if (form == SnapshotForm.Stream && converter is not null)
            {
                ISnapshotExport export = await converter.ExportAsync(snapshot.Directory, cancellationToken).ConfigureAwait(false);
                await using (export.ConfigureAwait(false))
                {
                    if (!await SendFileAsync(StreamName, (_, _) => export.Read(chunk.AsSpan(0, group.Options.SnapshotChunkBytes)))
                        .ConfigureAwait(false))
                        return answer;
                }

                bytes = sent;
            }
            else
            {
                foreach ((string name, long length) in files)
                {
                    if (!await SendFileAsync(name, (disk, at) => ReadFile(disk, name, length, at)).ConfigureAwait(false))
                        return answer;
                }
            }
        }
        finally
        {
            ArrayPool<byte>.Shared.Return(chunk);
        }

        answer = await AskAsync(RaftMessageKind.SnapshotInstall, WriteEnd, 64 + snapshot.Configuration.Length).ConfigureAwait(false);
        if (answer.Result == SnapshotResult.Accepted)
            RaftLogMessages.SnapshotSent(
                group.Options.Logger, group.Shard, group.LocalReplica, snapshot.Index, peer.Member.Replica, peer.Member.NodeId, bytes);
        if (answer.Result != SnapshotResult.Rejected)
            group.Leader.In(term)?.Of(peer.Ordinal).OnAcknowledged(snapshot.Index, Stopwatch.GetTimestamp());
        return answer;

        (int Bytes, bool IsLast) ReadFile(IFileSystem disk, string name, long length, long at)
        {
            int count = (int)Math.Min(group.Options.SnapshotChunkBytes, length - at);
            ReadChunk(disk, Path.Combine(snapshot.Directory, name), chunk.AsSpan(0, count), at);
            return (count, at + count == length);
        }

        // Returns false if the follower ends the transfer.
        async ValueTask<bool> SendFileAsync(string name, Func<IFileSystem, long, (int Bytes, bool IsLast)> read)
        {
            long at = 0;
            for (bool isLast = false; !isLast;)
            {
                (int count, isLast) = await group.Node.SnapshotFiles.RunAsync(disk => read(disk, at)).ConfigureAwait(false);
                crc = Crc32C.Append(crc, chunk.AsSpan(0, count));
                answer = await WaitForPaceAsync(name, at, count).ConfigureAwait(false);
                if (answer.Result == SnapshotResult.Accepted)
                    answer = await SendChunkAsync(name, at, count, isLast).ConfigureAwait(false);
                if (answer.Result != SnapshotResult.Accepted)
                    return false;
                at += count;
                Interlocked.Add(ref sent, count);
            }

            fileCount++;
            return true;
        }

        void WriteBegin(PeerBuffer message)
        {
            WriteHead(message);
            if (converter is not null)
                RaftMessage.WriteName(message, converter.Engine);
        }

        void WriteHead(PeerBuffer message)
        {
            RaftMessage.Write(message, transfer);
            RaftMessage.Write(message, snapshot.Index.Value);
            RaftMessage.Write(message, snapshot.Term.Value);
            RaftMessage.Write(message, bytes);
        }

        void WriteEnd(PeerBuffer message)
        {
            WriteHead(message);
            RaftMessage.Write(message, fileCount);
            RaftMessage.Write(message, crc);
            message.Write(snapshot.Configuration.Span);
        }

        ValueTask<(Term, SnapshotResult)> SendChunkAsync(string name, long at, int count, bool isLast) => AskAsync(
            RaftMessageKind.SnapshotChunk, message => WriteChunk(message, transfer, name, at, chunk.AsSpan(0, count), isLast), count + 64);

        // While waiting for the rate limiter, send empty chunks as heartbeats.
        async ValueTask<(Term, SnapshotResult)> WaitForPaceAsync(string name, long at, int count)
        {
            TimeSpan step = group.Node.ElectionTimeoutMin / 4, left = group.Node.SnapshotRate.Take(count, Stopwatch.GetTimestamp());
            (Term, SnapshotResult Result) heard = answer;
            while (left > TimeSpan.Zero && heard.Result == SnapshotResult.Accepted)
            {
                await Task.Delay(left < step ? left : step, cancellationToken).ConfigureAwait(false);
                left -= step;
                if (left > TimeSpan.Zero)
                    heard = await SendChunkAsync(name, at, 0, isLast: false).ConfigureAwait(false);
            }

            return heard;
        }

        async ValueTask<(Term, SnapshotResult)> AskAsync(RaftMessageKind kind, Action<PeerBuffer> write, int bodyBytes)
        {
            long begun = Stopwatch.GetTimestamp();
            while (true)
            {
                try
                {
                    return await AskOnceAsync(kind, write, bodyBytes).ConfigureAwait(false);
                }
                catch (ReplicaUnavailableException) when (kind != RaftMessageKind.SnapshotBegin
                    && Stopwatch.GetElapsedTime(begun) < s_resumeLimit)
                {
                    await Task.Delay(s_resumePause, cancellationToken).ConfigureAwait(false);
                }
            }
        }

        async ValueTask<(Term, SnapshotResult)> AskOnceAsync(RaftMessageKind kind, Action<PeerBuffer> write, int bodyBytes)
        {
            PeerBuffer message = RaftMessage.Create(peer.Header(kind, term), bodyBytes);
            write(message);
            using PeerBuffer reply = await peer.RequestAsync(
                message, bulk: true, group.Options.SnapshotProgressTimeout, cancellationToken).ConfigureAwait(false);
            RaftAnswer read = peer.Read(reply, kind, bodyBytes: 1);
            if (kind == RaftMessageKind.SnapshotBegin && read.Body.Length > 1)
                form = (SnapshotForm)read.Body.Span[1];
            return (read.Term, (SnapshotResult)read.Body.Span[0]);
        }
    }

    private static void WriteChunk(PeerBuffer message, long transfer, string name, long offset, ReadOnlySpan<byte> bytes, bool isLastOfFile)
    {
        RaftMessage.Write(message, transfer);
        RaftMessage.Write(message, offset);
        RaftMessage.Write(message, Crc32C.Compute(bytes));
        message.GetSpan(1)[0] = isLastOfFile ? (byte)1 : (byte)0;
        message.Advance(1);
        RaftMessage.WriteName(message, name);
        message.Write(bytes);
    }

    private static void ReadChunk(IFileSystem disk, string path, Span<byte> target, long offset)
    {
        using IFile file = disk.Open(path, FileOpenMode.Read);
        int read = file.Read(target, offset);
        if (read != target.Length)
            throw new IOException($"{path} ends at {offset + read:N0}: the snapshot file was truncated while it was being sent.");
    }
}
