using System.Buffers;
using System.Buffers.Binary;
using System.Globalization;
using ShardForge.Common;
using ShardForge.Consensus.Messages;
using ShardForge.Consensus.NodeLog;
using ShardForge.Network;

namespace ShardForge.Consensus.Entries;

/// <summary>The entries that a replica has compacted and that another replica still lacks, in files of their own (R240).</summary>
/// <remarks><code>
/// shards/r7/retained-0000000000000900    the entries after index 900, up to where the next file begins
/// file   | block | block | ...
/// block  | crc 4 | body length 4 | last index 8 | last term 8 | body |           little-endian
///   body   the body of an append (<see cref="RaftMessage"/>), which names the index and term before its entries
///   crc    CRC-32C of the wire format's version and of everything after the crc
/// </code>
/// An entry is written once, and files are deleted oldest first. Memory holds one record for each file, and an open reads only the block
/// headers of the last file. Nothing is fsynced: the files only save a snapshot, so they are deleted if they turn out to be torn.
/// <para>Calls block and must not overlap. Any thread may read <see cref="Range"/>.</para>
/// </remarks>
internal sealed class RetainedLog(IFileSystem files, string directory)
{
    private const string Prefix = "retained-";
    private const int HeaderBytes = 24;

    private readonly List<(LogIndex After, long Bytes)> _files = [];
    private (LogIndex File, LogIndex After, long Offset) _cursor;       // the block that was read last, from which the next read goes on
    private bool _isAppendable;             // false for a file of an earlier run, which may end in a torn block
    private volatile RetainedRange? _range;

    /// <summary>The entries that the files hold, or null if there are none.</summary>
    public RetainedRange? Range => _range;

    /// <summary>Lists the files in a replica's directory in order, each with the index before its first entry.</summary>
    public static IEnumerable<(string Path, LogIndex After)> List(IFileSystem files, string directory)
    {
        foreach (string path in files.ListFiles(directory).Order(StringComparer.Ordinal))
        {
            if (Path.GetFileName(path) is var name && name.StartsWith(Prefix, StringComparison.Ordinal)
                && long.TryParse(name.AsSpan(Prefix.Length), NumberStyles.None, CultureInfo.InvariantCulture, out long after))
                yield return (path, new(after));
        }
    }

    /// <summary>Finds the files of an earlier run, and keeps them if they end in an entry that <paramref name="log"/> knows.</summary>
    public void Open(IReplicaLog log)
    {
        foreach ((string path, LogIndex after) in List(files, directory))
        {
            using IFile file = files.Open(path, FileOpenMode.Read);
            _files.Add((after, file.Length));
        }

        if (_files.Count == 0)
            return;
        BlockHeader? last = null;
        using (IFile file = files.Open(PathOf(_files[^1].After), FileOpenMode.Read))
        {
            for (long offset = 0; ReadHeader(file, offset) is { } header; offset += HeaderBytes + header.BodyBytes)
                last = header;
        }

        if (last is { } end && log.TermAt(end.Last) == end.Term)
            Publish(end.Last);
        else
            Clear();
    }

    /// <summary>Appends one block. Unless the log is empty, <paramref name="previous"/> must be its last index.</summary>
    /// <param name="previous">The index of the entry before the new ones.</param>
    /// <param name="previousTerm">The term of that entry.</param>
    /// <param name="entries">At least one committed entry.</param>
    /// <param name="fileBytes">The size from which a new file is begun.</param>
    public void Append(LogIndex previous, Term previousTerm, ReadOnlySpan<ReplicaLogEntry> entries, long fileBytes)
    {
        Invariant.Require(_range is null ? _files.Count == 0 : _range.Last == previous);
        LogIndex last = new(previous.Value + entries.Length);
        int bodyBytes = checked((int)RaftMessage.AppendBytes(entries));
        using PeerBuffer body = new(bodyBytes);
        RaftMessage.WriteAppend(body, new RaftAppendHead { Previous = previous, PreviousTerm = previousTerm }, entries);
        Span<byte> header = stackalloc byte[HeaderBytes];
        BinaryPrimitives.WriteInt32LittleEndian(header[4..], bodyBytes);
        BinaryPrimitives.WriteInt64LittleEndian(header[8..], last.Value);
        BinaryPrimitives.WriteInt64LittleEndian(header[16..], entries[^1].Term.Value);
        BinaryPrimitives.WriteUInt32LittleEndian(header, Checksum(header, body.Span));

        bool isNew = !_isAppendable || _files[^1].Bytes >= fileBytes;
        if (isNew)
            _files.Add((previous, 0));
        (LogIndex after, long offset) = _files[^1];
        using IFile file = files.Open(PathOf(after), isNew ? FileOpenMode.CreateOrTruncate : FileOpenMode.ReadWrite);
        file.Write(header, offset);
        file.Write(body.Span, offset + HeaderBytes);
        _files[^1] = (after, offset + HeaderBytes + bodyBytes);
        _isAppendable = true;
        Publish(last);
    }

    /// <summary>Reads the entries after an index, up to the end of their block. Returns null if they are not here.</summary>
    /// <exception cref="InvalidDataException">A file is torn or corrupt.</exception>
    public EntryBatch? ReadAfter(LogIndex previous)
    {
        if (_range is not { } range || previous < range.After || previous >= range.Last)
            return null;
        LogIndex first = _files.FindLast(each => each.After <= previous).After;
        using IFile file = files.Open(PathOf(first), FileOpenMode.Read);
        long offset = _cursor.File == first && _cursor.After <= previous ? _cursor.Offset : 0;
        BlockHeader header;
        while ((header = ReadHeader(file, offset) ?? throw Corrupt()).Last <= previous)
            offset += HeaderBytes + header.BodyBytes;

        byte[] block = new byte[HeaderBytes + header.BodyBytes];
        if (file.Read(block, offset) != block.Length
            || BinaryPrimitives.ReadUInt32LittleEndian(block) != Checksum(block, block.AsSpan(HeaderBytes)))
            throw Corrupt();
        RaftAppendHead head = RaftMessage.ReadAppend(block.AsMemory(HeaderBytes), out ReplicaLogEntry[] rented, out int count, out _);
        ReplicaLogEntry[] entries = rented[..count];
        if (count > 0)
            ArrayPool<ReplicaLogEntry>.Shared.Return(rented, clearArray: true);
        long skipped = previous.Value - head.Previous.Value;
        if (skipped < 0 || skipped >= count)
            throw Corrupt();
        _cursor = (first, head.Previous, offset);
        return new(previous, skipped == 0 ? head.PreviousTerm : entries[skipped - 1].Term, entries.AsMemory((int)skipped));

        InvalidDataException Corrupt() => new($"{PathOf(first)} has no valid block with entry {previous.Next} at offset {offset:N0}.");
    }

    /// <summary>Deletes the oldest file if it has no entry after <paramref name="upTo"/>. Returns whether it did.</summary>
    public bool TryDropOldest(LogIndex upTo)
    {
        if (_range is not { } range || (_files.Count > 1 ? _files[1].After : range.Last) > upTo)
            return false;
        files.Delete(PathOf(_files[0].After));
        _files.RemoveAt(0);
        Publish(range.Last);
        return true;
    }

    /// <summary>Deletes all files. If that fails, the log counts as empty, and the call must be repeated before an append.</summary>
    public void Clear()
    {
        (_range, _isAppendable, _cursor) = (null, false, default);
        for (; _files.Count > 0; _files.RemoveAt(0))
            files.Delete(PathOf(_files[0].After));
    }

    private void Publish(LogIndex last)
    {
        if (_files.Count == 0)
            Clear();
        else
            _range = new(_files[0].After, last, _files.Sum(static file => file.Bytes));
    }

    private string PathOf(LogIndex after) => Path.Combine(directory, Prefix + after.Value.ToString("D16", CultureInfo.InvariantCulture));

    private static uint Checksum(ReadOnlySpan<byte> header, ReadOnlySpan<byte> body) =>
        Crc32C.Append(Crc32C.Append(Crc32C.Append(0, (uint)RaftMessage.Version), header[4..HeaderBytes]), body);

    /// <summary>Returns null at the end of the file, and for a block that does not fit into it.</summary>
    private static BlockHeader? ReadHeader(IFile file, long offset)
    {
        Span<byte> header = stackalloc byte[HeaderBytes];
        if (file.Read(header, offset) < HeaderBytes)
            return null;
        int bodyBytes = BinaryPrimitives.ReadInt32LittleEndian(header[4..]);
        return bodyBytes < RaftMessage.AppendHeadBytes || offset + HeaderBytes + bodyBytes > file.Length ? null : new BlockHeader(
            bodyBytes, new(BinaryPrimitives.ReadInt64LittleEndian(header[8..])), new(BinaryPrimitives.ReadInt64LittleEndian(header[16..])));
    }

    private sealed record BlockHeader(int BodyBytes, LogIndex Last, Term Term);
}

/// <summary>The extent of a <see cref="RetainedLog"/>.</summary>
/// <param name="After">The index before the first entry.</param>
/// <param name="Last">The index of the last entry.</param>
/// <param name="Bytes">The size of the files.</param>
internal sealed record RetainedRange(LogIndex After, LogIndex Last, long Bytes);

/// <summary>The entries of one append, with the index and term of the entry before them.</summary>
internal sealed record EntryBatch(LogIndex Previous, Term PreviousTerm, ReadOnlyMemory<ReplicaLogEntry> Entries)
{
    /// <summary>Reads the entries after an index from the node log. Returns null if they were compacted.</summary>
    /// <param name="log">The replica's log, whose payloads stay valid after the read.</param>
    /// <param name="previous">The index before the first entry.</param>
    /// <param name="last">The last entry that may be read. If it is not after <paramref name="previous"/>, the batch is empty.</param>
    /// <param name="bytesMax">The payload limit, which a single entry may exceed.</param>
    public static EntryBatch? Read(IReplicaLog log, LogIndex previous, LogIndex last, long bytesMax)
    {
        if (log.TermAt(previous) is not { } term)
            return null;
        try
        {
            using ReplicaLogLease? lease = EntryRange.Of(log, previous.Next, last, bytesMax).Read();
            return new(previous, term, lease?.Entries ?? default);
        }
        catch (ArgumentOutOfRangeException)
        {
            return null;
        }
    }
}
