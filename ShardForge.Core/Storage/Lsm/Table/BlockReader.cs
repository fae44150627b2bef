using System.Runtime.InteropServices;
using ShardForge.Common;

namespace ShardForge.Storage.Lsm.Table;

/// <summary>Reads blocks from an SSTable file, verifies their checksums and decompresses them.</summary>
internal static unsafe class BlockReader
{
    /// <summary>
    /// Reads a block into its own <see cref="NativeMemory"/> allocation, outside the cache. Used for properties and indexes.
    /// </summary>
    /// <exception cref="CorruptionException">The block is corrupt.</exception>
    public static byte* Read(IFile file, ulong tableId, BlockHandle handle, out int bytes)
    {
        using ReadBuffer buffer = new();
        StoredBlock stored = buffer.Read(file, tableId, handle, endOffset: 0);
        bytes = stored.ContentBytes;
        byte* block = (byte*)NativeMemory.Alloc((nuint)Math.Max(1, bytes));
        try
        {
            stored.Decode(new Span<byte>(block, bytes));
            return block;
        }
        catch
        {
            NativeMemory.Free(block);
            throw;
        }
    }

    /// <summary>Verifies a stored block's length, checksum and compression type.</summary>
    /// <param name="file">The file, for error messages.</param>
    /// <param name="tableId">The SSTable's id, which seeds the checksum.</param>
    /// <param name="handle">The block's location.</param>
    /// <param name="stored">The block's bytes including the trailer, or fewer if the file ended early.</param>
    public static StoredBlock Check(IFile file, ulong tableId, BlockHandle handle, ReadOnlySpan<byte> stored)
    {
        int storedBytes = handle.Bytes + TableFormat.BlockTrailerBytes;
        if (stored.Length < storedBytes)
            throw new CorruptionException(
                file.Path, handle.Offset, $"a block of {storedBytes:N0} bytes was expected, the file has {stored.Length:N0} there.");
        uint crc = BitConverter.ToUInt32(stored[(storedBytes - sizeof(uint))..]);
        uint computed = Crc32C.Append(TableFormat.BlockSeed(tableId, handle.Offset), stored[..(storedBytes - sizeof(uint))]);
        if (crc != computed)
            throw new CorruptionException(file.Path, handle.Offset, $"CRC-32C of a block stored {crc:x8}, computed {computed:x8}.");
        ReadOnlySpan<byte> content = stored[..handle.Bytes];
        if (stored[handle.Bytes] >= TableFormat.PaddedFlag)
        {
            content = content is [.., > 0 and byte padding] && padding <= content.Length ? content[..^padding]
                : throw new CorruptionException(file.Path, handle.Offset, "a padded block does not end with the length of its padding.");
        }

        switch ((BlockCompression)(stored[handle.Bytes] & ~TableFormat.PaddedFlag))
        {
            case BlockCompression.None:
                return new(file.Path, handle.Offset, content, content.Length, isCompressed: false);
            case BlockCompression.Lz4:
                if (!Varint.TryRead(content, out uint length, out int lengthBytes) || length > Array.MaxLength)
                    throw new CorruptionException(file.Path, handle.Offset, "a compressed block does not start with its length.");
                return new(file.Path, handle.Offset, content[lengthBytes..], (int)length, isCompressed: true);
            default:
                throw new ConfigurationException(
                    "DataDirectory", $"The block at {handle.Offset:N0} of {file.Path} has compression type {stored[handle.Bytes]}, which "
                    + "this version of the library does not know.");
        }
    }
}

/// <summary>A stored block with a verified checksum, possibly still compressed. Borrows the bytes of a <see cref="ReadBuffer"/>.</summary>
internal readonly ref struct StoredBlock(string path, long offset, ReadOnlySpan<byte> content, int contentBytes, bool isCompressed)
{
    private readonly ReadOnlySpan<byte> _content = content;

    /// <summary>The uncompressed size.</summary>
    public int ContentBytes => contentBytes;

    /// <param name="target">A buffer of exactly <see cref="ContentBytes"/> bytes.</param>
    public void Decode(Span<byte> target)
    {
        if (!isCompressed)
        {
            _content.CopyTo(target);
            return;
        }

        if (!Lz4Decoder.TryDecode(_content, target))
            throw new CorruptionException(path, offset, $"a compressed block does not decode to its {contentBytes:N0} bytes.");
    }
}
