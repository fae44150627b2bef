using System.Buffers.Binary;
using System.Text;
using ShardForge.Common;
using ShardForge.Storage.Lsm.Manifest;
using ShardForge.Storage.Lsm.Table;

namespace ShardForge.Storage.Lsm.Cold;

/// <summary>The file that takes the place, and the name, of an SSTable that is in an object store. Immutable.</summary>
/// <remarks>
/// <code>
/// stub  | magic 8 | format version 4 | head bytes 4 | CRC-32C 4 of these 16 bytes and the head | head | bytes of the parts |
/// head  | SSTable bytes 8 | name bytes 4 | object name | CRC-32C 4 of each chunk of the object | (offset 8, end 8) of each part |
/// </code>
/// Numbers are little-endian. The object is the whole SSTable. The parts are the ranges of it that also stay on the local disk, where
/// their blocks keep their own checksums: the header, the filter, the index, and the data blocks that <see cref="ChooseParts"/> names.
/// A stub is always shorter than its SSTable, and the manifest does not know the difference. The stub of an encrypted SSTable has whole
/// stored pages, and its sizes and offsets are those of the stored file. Its head is not encrypted.
/// </remarks>
internal sealed class ColdStub
{
    /// <summary>The unit in which an object is fetched, verified and cached.</summary>
    public const int ChunkBytes = 64 * 1024;

    private const ulong Magic = 0x42555453_5F464453;    // "SDF_STUB"
    private const uint Version = 1;
    private const int VersionAt = 8, HeadBytesAt = 12, CrcAt = 16, FrameBytes = 20, PartBytes = 16;

    private readonly uint[] _checksums;
    private readonly (long Offset, long End)[] _parts;
    private readonly long[] _partsAt;

    public ColdStub(string path, string name, long tableBytes, uint[] checksums, (long Offset, long End)[] parts)
    {
        (Path, Name, TableBytes, _checksums, _parts) = (path, name, tableBytes, checksums, parts);
        _partsAt = new long[parts.Length];
        FileBytes = FrameBytes + HeadBytes;
        for (int index = 0; index < parts.Length; index++)
        {
            _partsAt[index] = FileBytes;
            FileBytes += parts[index].End - parts[index].Offset;
        }
    }

    public string Path { get; }

    /// <summary>The object's name in the store.</summary>
    public string Name { get; }

    public long TableBytes { get; }

    public long FileBytes { get; }

    public int ChunkCount => _checksums.Length;

    private int HeadBytes => sizeof(long) + sizeof(int) + Name.Length + (sizeof(uint) * ChunkCount) + (PartBytes * _parts.Length);

    public static int CountChunks(long bytes) => checked((int)((bytes + ChunkBytes - 1) / ChunkBytes));

    /// <summary>Reads a file's head. Returns null if the file is not a stub.</summary>
    /// <exception cref="CorruptionException">The file is a corrupt stub.</exception>
    /// <exception cref="ConfigurationException">The stub has a newer format.</exception>
    public static ColdStub? TryRead(IFile file)
    {
        Span<byte> frame = stackalloc byte[FrameBytes];
        if (file.Read(frame, 0) < FrameBytes || BinaryPrimitives.ReadUInt64LittleEndian(frame) != Magic)
            return null;
        long fileBytes = file.Length;
        int headBytes = BinaryPrimitives.ReadInt32LittleEndian(frame[HeadBytesAt..]);
        byte[] head = new byte[headBytes > 0 && headBytes <= fileBytes - FrameBytes ? headBytes : 0];
        if (file.Read(head, FrameBytes) != headBytes
            || Crc32C.Append(Crc32C.Compute(frame[..CrcAt]), head) != BinaryPrimitives.ReadUInt32LittleEndian(frame[CrcAt..]))
            throw new CorruptionException(file.Path, 0, "the head of this stub of a cold SSTable fails its checksum.");
        if (BinaryPrimitives.ReadUInt32LittleEndian(frame[VersionAt..]) is var version and not Version)
        {
            throw new ConfigurationException("DataDirectory",
                $"{file.Path} has stub format {version}; this version of the library reads {Version}. Nothing was changed.");
        }

        ColdStub stub = Decode(file.Path, head);
        return stub.FileBytes == fileBytes ? stub
            : throw new CorruptionException(file.Path, fileBytes, $"this stub had {stub.FileBytes:N0} bytes, and it has {fileBytes:N0}.");
    }

    /// <summary>Chooses the ranges of an SSTable that stay local.</summary>
    /// <remarks>
    /// A data block stays if it may have a key outside the movable ranges, and so does the next one, where a scan of such keys ends. The
    /// first and the last block stay too, because a scan of a neighbouring SSTable ends there.
    /// </remarks>
    public static (long Offset, long End)[] ChooseParts(TableFile table, IReadOnlyList<KeyRange> movable)
    {
        TableReader reader = table.Reader;
        List<(long Offset, long End)> parts = [(0, TableFormat.HeaderBytes)];
        bool wasMovable = false;
        for (int block = 0; block < reader.BlockCount; block++)
        {
            ReadOnlySpan<byte> low = block == 0 ? table.Smallest : reader.SeparatorOf(block - 1);
            bool isMovable = false;
            for (int index = 0; index < movable.Count && !isMovable; index++)
                isMovable = movable[index].Contains(low) && movable[index].Contains(reader.SeparatorOf(block));
            if (!isMovable || !wasMovable || block == reader.BlockCount - 1)
                Keep(reader.OffsetOf(block), reader.OffsetOf(block + 1));
            wasMovable = isMovable;
        }

        Keep(Math.Max(TableFormat.HeaderBytes, reader.OffsetOf(reader.BlockCount)), table.Bytes);
        if (reader.File is SealedFile file)
        {
            (long Offset, long End)[] plain = [.. parts];
            parts = [(0, SealedLayout.HeaderBytes)];
            foreach ((long offset, long end) in plain.Select(static part => SealedLayout.StoredRange(part.Offset, part.End)))
                Keep(offset, Math.Min(end, file.Stored.Length));
        }

        return [.. parts];

        void Keep(long offset, long end)
        {
            if (parts[^1].End >= offset)
                parts[^1] = (parts[^1].Offset, end);
            else
                parts.Add((offset, end));
        }
    }

    /// <summary>Locates an offset of the SSTable.</summary>
    /// <returns>Its offset in the stub, or null if it is only in the object; and the SSTable offset up to which that holds.</returns>
    public (long? At, long End) Locate(long offset)
    {
        int low = SortedSpan.CountBefore(_parts, offset, static (part, offset) => part.End <= offset);
        return low == _parts.Length ? (null, TableBytes)
            : offset < _parts[low].Offset ? (null, _parts[low].Offset)
            : (_partsAt[low] + offset - _parts[low].Offset, _parts[low].End);
    }

    /// <summary>Returns the index of the first chunk that fails its checksum, or null if none does.</summary>
    /// <param name="first">The index of the chunk at which the bytes start.</param>
    /// <param name="bytes">Whole chunks.</param>
    public int? FindCorruptChunk(int first, ReadOnlySpan<byte> bytes)
    {
        for (int at = 0, chunk = first; at < bytes.Length; at += ChunkBytes, chunk++)
        {
            if (Crc32C.Compute(bytes.Slice(at, Math.Min(ChunkBytes, bytes.Length - at))) != _checksums[chunk])
                return chunk;
        }

        return null;
    }

    /// <summary>Writes the stub, and copies its parts from the SSTable.</summary>
    public void Write(IFile table, IFile target)
    {
        byte[] bytes = new byte[FrameBytes + HeadBytes];
        BinaryPrimitives.WriteUInt64LittleEndian(bytes, Magic);
        BinaryPrimitives.WriteUInt32LittleEndian(bytes.AsSpan(VersionAt), Version);
        BinaryPrimitives.WriteInt32LittleEndian(bytes.AsSpan(HeadBytesAt), HeadBytes);
        using (BinaryWriter head = new(new MemoryStream(bytes, FrameBytes, HeadBytes)))
        {
            head.Write(TableBytes);
            head.Write(Name.Length);
            head.Write(Encoding.ASCII.GetBytes(Name));
            Array.ForEach(_checksums, head.Write);
            foreach ((long offset, long end) in _parts)
            {
                head.Write(offset);
                head.Write(end);
            }
        }

        uint crc = Crc32C.Append(Crc32C.Compute(bytes.AsSpan(0, CrcAt)), bytes.AsSpan(FrameBytes));
        BinaryPrimitives.WriteUInt32LittleEndian(bytes.AsSpan(CrcAt), crc);
        target.Write(bytes, 0);
        bytes = new byte[ChunkBytes];
        for (int index = 0; index < _parts.Length; index++)
        {
            (long start, long end) = _parts[index];
            for (long offset = start; offset < end; offset += bytes.Length)
            {
                Span<byte> some = bytes.AsSpan(0, (int)Math.Min(bytes.Length, end - offset));
                if (table.Read(some, offset) != some.Length)
                    throw new CorruptionException(table.Path, offset, "the SSTable ends too early.");
                target.Write(some, _partsAt[index] + offset - start);
            }
        }
    }

    public ConfigurationException StoreIsNotSet() => new("ColdStorage",
        $"{Path} is the stub of an SSTable that was moved to an object store as {Name}, and no store is set. Set ColdStorage, or give "
        + "the tool --cold-store. To stop using the store, first run the node with ColdStorage.BringBack. Nothing was changed.");

    private static ColdStub Decode(string path, byte[] bytes)
    {
        using BinaryReader head = new(new MemoryStream(bytes));
        long tableBytes = head.ReadInt64();
        string name = Encoding.ASCII.GetString(head.ReadBytes(head.ReadInt32()));
        uint[] checksums = new uint[CountChunks(tableBytes)];
        for (int index = 0; index < checksums.Length; index++)
            checksums[index] = head.ReadUInt32();
        (long, long)[] parts = new (long, long)[(bytes.Length - head.BaseStream.Position) / PartBytes];
        for (int index = 0; index < parts.Length; index++)
            parts[index] = (head.ReadInt64(), head.ReadInt64());
        return new(path, name, tableBytes, checksums, parts);
    }
}
