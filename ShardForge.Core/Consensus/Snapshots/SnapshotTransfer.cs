using System.Buffers;
using System.Diagnostics;
using ShardForge.Common;
using ShardForge.Consensus.Members;
using ShardForge.Consensus.Messages;
using ShardForge.Network;

namespace ShardForge.Consensus.Snapshots;

/// <summary>Sends one snapshot in chunks to one replica. <see cref="SnapshotSender"/> describes the whole protocol.</summary>
/// <remarks>
/// The sender holds one chunk in memory and sends the next when the follower has written it, so the slower disk or
/// <see cref="RateLimiter"/> sets the speed. After a broken link, the last chunk or install is resent and the transfer resumes; a
/// follower that restarted needs a new transfer.
/// <para>A leader's chunk also acts as a heartbeat. A sender that no longer leads goes on with term 0, which claims nothing (R242).</para>
/// <para>The begin message names the sender's storage engine. A follower with another engine asks for a stream of keys and values, which is
/// read from the snapshot while it is sent (<see cref="ISnapshotConverter"/>).</para>
/// </remarks>
/// <param name="group">The sending replica.</param>
/// <param name="peer">The receiving replica.</param>
/// <param name="snapshot">The snapshot, whose files the caller deletes afterwards.</param>
/// <param name="number">The number that identifies the transfer.</param>
/// <param name="begunIn">The term of the leadership in which the snapshot was written.</param>
internal sealed class SnapshotTransfer(RaftGroup group, RaftPeer peer, RaftSnapshot snapshot, long number, Term begunIn)
{
    /// <summary>The file name under which the chunks of a stream are sent.</summary>
    private const string StreamName = "entries";

    /// <summary>How long a step is retried that reaches the follower's node and is refused there, as after its restart.</summary>
    private static readonly TimeSpan s_refusalLimit = TimeSpan.FromSeconds(1);

    private static readonly Backoff s_resume = new(TimeSpan.FromMilliseconds(20), TimeSpan.FromMilliseconds(250));

    private readonly CancellationToken _stopping = group.Stopping;
    private readonly bool _isForMember = group.Members.View.FindRemote(peer.Member.Replica) is not null;
    private Term _followersTerm;
    private SnapshotForm _form;
    private long _sentBytes;
    private uint _crc, _fileCount;

    /// <summary>The size of the snapshot's files, once the transfer has started.</summary>
    public long FileBytes { get; private set; }

    /// <summary>Runs the transfer. The result is <see cref="SnapshotResult.Accepted"/> if the snapshot was installed.</summary>
    /// <exception cref="ReplicaUnavailableException">The follower has refused the snapshot, or stopped responding.</exception>
    public async Task<SnapshotResult> RunAsync(BackgroundJob job)
    {
        IReadOnlyList<(string Name, long Bytes)> files =
            await group.Node.SnapshotFiles.RunAsync(disk => SnapshotFileThread.List(disk, snapshot.Directory)).ConfigureAwait(false);
        FileBytes = files.Sum(static file => file.Bytes);
        job.ShowProgress("bytes", () => (Volatile.Read(ref _sentBytes), Math.Max(FileBytes, Volatile.Read(ref _sentBytes))));
        ISnapshotConverter? converter = group.StateMachine.SnapshotConverter;
        if (!await BeginAsync(converter).ConfigureAwait(false) || !await SendContentAsync(files, converter).ConfigureAwait(false))
            return SnapshotResult.NotNeeded;

        bool isInstalled = await AskAsync(RaftMessageKind.SnapshotInstall, 64 + snapshot.Configuration.Length, message =>
        {
            WriteHead(message, _sentBytes);
            RaftMessage.Write(message, _fileCount);
            RaftMessage.Write(message, _crc);
            message.Write(snapshot.Configuration.Span);
        }).ConfigureAwait(false);
        if (!isInstalled)
            return SnapshotResult.NotNeeded;
        RaftLogMessages.SnapshotSent(
            group.Options.Logger, group.Shard, group.LocalReplica, snapshot.Index, peer.Member.Replica, peer.Member.NodeId, _sentBytes);
        return SnapshotResult.Accepted;
    }

    // This method and those below return false if the follower no longer needs the snapshot.
    private async ValueTask<bool> BeginAsync(ISnapshotConverter? converter)
    {
        PeerBuffer message = RaftMessage.Create(peer.Header(RaftMessageKind.SnapshotBegin, begunIn), 64);
        WriteHead(message, FileBytes);
        if (converter is not null)
            RaftMessage.WriteName(message, converter.Engine);
        using (PeerBuffer reply =
            await peer.RequestAsync(message, bulk: true, group.Options.SnapshotProgressTimeout, _stopping).ConfigureAwait(false))
        {
            RaftAnswer answer = peer.Read(reply, RaftMessageKind.SnapshotBegin, bodyBytes: 1);
            if (!GoesOn((SnapshotResult)answer.Body.Span[0]))
                return false;
            _form = answer.Body.Length > 1 ? (SnapshotForm)answer.Body.Span[1] : SnapshotForm.Unstated;
        }

        return true;
    }

    private async ValueTask<bool> SendContentAsync(IReadOnlyList<(string Name, long Bytes)> files, ISnapshotConverter? converter)
    {
        byte[] rented = ArrayPool<byte>.Shared.Rent(group.Options.SnapshotChunkBytes);
        Memory<byte> chunk = rented.AsMemory(0, group.Options.SnapshotChunkBytes);
        try
        {
            if (_form == SnapshotForm.Stream && converter is not null)
            {
                ISnapshotExport export = await converter.ExportAsync(snapshot.Directory, _stopping).ConfigureAwait(false);
                await using (export.ConfigureAwait(false))
                    return await SendFileAsync(StreamName, chunk, (_, _) => export.Read(chunk.Span)).ConfigureAwait(false);
            }

            foreach ((string name, long length) in files)
            {
                if (!await SendFileAsync(name, chunk, (disk, at) => ReadChunk(disk, name, length, at, chunk.Span)).ConfigureAwait(false))
                    return false;
            }

            return true;
        }
        finally
        {
            ArrayPool<byte>.Shared.Return(rented);
        }
    }

    private async ValueTask<bool> SendFileAsync(string name, Memory<byte> chunk, Func<IFileSystem, long, (int Bytes, bool IsLast)> read)
    {
        long at = 0;
        for (bool isLast = false; !isLast;)
        {
            (int count, isLast) = await group.Node.SnapshotFiles.RunAsync(disk => read(disk, at)).ConfigureAwait(false);
            _crc = Crc32C.Append(_crc, chunk.Span[..count]);
            if ((count > 0 && !await WaitForPaceAsync(name, at, count).ConfigureAwait(false))
                || !await SendChunkAsync(name, at, chunk[..count], isLast).ConfigureAwait(false))
                return false;
            at += count;
            Interlocked.Add(ref _sentBytes, count);
        }

        _fileCount++;
        return true;
    }

    // While waiting for the rate limiter, send empty chunks, so that the follower knows that the transfer is alive. The step leaves
    // out this node's slack for overload, because the follower's timeout has not grown.
    private async ValueTask<bool> WaitForPaceAsync(string name, long at, int count)
    {
        TimeSpan step = group.Node.ElectionTimerRange.Lower / 4, left = group.Node.SnapshotRate.Take(count, Stopwatch.GetTimestamp());
        while (left > TimeSpan.Zero)
        {
            await Task.Delay(left < step ? left : step, _stopping).ConfigureAwait(false);
            left -= step;
            if (left > TimeSpan.Zero && !await SendChunkAsync(name, at, default, isLastOfFile: false).ConfigureAwait(false))
                return false;
        }

        return true;
    }

    private ValueTask<bool> SendChunkAsync(string name, long offset, ReadOnlyMemory<byte> bytes, bool isLastOfFile) =>
        AskAsync(RaftMessageKind.SnapshotChunk, bytes.Length + 64, message =>
        {
            RaftMessage.Write(message, number);
            RaftMessage.Write(message, offset);
            RaftMessage.Write(message, Crc32C.Compute(bytes.Span));
            message.GetSpan(1)[0] = isLastOfFile ? (byte)1 : (byte)0;
            message.Advance(1);
            RaftMessage.WriteName(message, name);
            message.Write(bytes.Span);
        });

    /// <summary>Sends a chunk or the install, and repeats it after a broken link or a change of leader.</summary>
    private async ValueTask<bool> AskAsync(RaftMessageKind kind, int bodyBytes, Action<PeerBuffer> write)
    {
        long begun = Stopwatch.GetTimestamp();
        for (int failures = 1; ; failures++)
        {
            Term term = ChooseTerm(begun, isRetry: failures > 1);
            PeerBuffer message = RaftMessage.Create(peer.Header(kind, term), bodyBytes);
            write(message);
            bool hasArrived = false;
            SnapshotResult result = SnapshotResult.Later;
            try
            {
                using PeerBuffer reply =
                    await peer.RequestAsync(message, bulk: true, group.Options.SnapshotProgressTimeout, _stopping).ConfigureAwait(false);
                hasArrived = true;
                RaftAnswer answer = peer.Read(reply, kind, bodyBytes: 1);
                _followersTerm = answer.Term > _followersTerm ? answer.Term : _followersTerm;
                result = (SnapshotResult)answer.Body.Span[0];
                if (result == SnapshotResult.Rejected && term != default && answer.Term > term)
                    result = SnapshotResult.Later;
            }
            catch (ReplicaUnavailableException) when (!hasArrived || Stopwatch.GetElapsedTime(begun) < s_refusalLimit)
            {
                // The step is repeated.
            }

            if (result != SnapshotResult.Later)
                return GoesOn(result);
            await s_resume.WaitAsync(failures, TimeProvider.System, _stopping).ConfigureAwait(false);
        }
    }

    /// <summary>Returns the term of the next message, which is 0 unless this replica leads.</summary>
    /// <exception cref="ReplicaUnavailableException">The transfer cannot or should not go on.</exception>
    private Term ChooseTerm(long stepBegun, bool isRetry)
    {
        Term term = group.Leader.Current is { } leadership && leadership.Term >= _followersTerm ? leadership.Term : default;
        string? reason = group.IsStopped ? "the sender has stopped"
            : snapshot.Index < group.Retention.First ? "the log after it could not be kept"
            : _isForMember && group.Members.View.FindRemote(peer.Member.Replica) is null ? "the receiver has left the group"
            : isRetry && (Stopwatch.GetElapsedTime(stepBegun) > group.Options.SnapshotResumeTimeout || !group.Options.HasRoom())
                ? "the receiver does not answer" : null;
        return reason is null ? term
            : throw new ReplicaUnavailableException($"The snapshot for node {peer.Member.NodeId} was abandoned, because {reason}.");
    }

    private bool GoesOn(SnapshotResult result) => result switch
    {
        SnapshotResult.Accepted => true,
        SnapshotResult.NotNeeded => false,
        _ => throw new ReplicaUnavailableException($"Node {peer.Member.NodeId} rejected the snapshot."),
    };

    private void WriteHead(PeerBuffer message, long bytes)
    {
        RaftMessage.Write(message, number);
        RaftMessage.Write(message, snapshot.Index.Value);
        RaftMessage.Write(message, snapshot.Term.Value);
        RaftMessage.Write(message, bytes);
    }

    private (int Bytes, bool IsLast) ReadChunk(IFileSystem disk, string name, long length, long offset, Span<byte> chunk)
    {
        string path = Path.Combine(snapshot.Directory, name);
        int count = (int)Math.Min(chunk.Length, length - offset);
        using IFile file = disk.Open(path, FileOpenMode.Read);
        int read = file.Read(chunk[..count], offset);
        return read == count ? (count, offset + count == length)
            : throw new IOException($"{path} ends at {offset + read:N0}: the snapshot file was truncated while it was being sent.");
    }
}
