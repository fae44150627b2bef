using System.Buffers.Binary;
using System.Numerics;
using System.Text;
using ShardForge.Common;

namespace ShardForge.RocksDb;

/// <summary>Scrubs an open database: verifies CURRENT, the manifest and every SSTable, without using the block cache.</summary>
/// <remarks>
/// A scrub may take an hour, so it does not stop RocksDB from deleting files. A file that is gone is corruption only if the database still
/// lists it. Files that are written meanwhile wait for the next scrub.
/// </remarks>
internal sealed class RocksDbScrub(RocksDbHandle database, IFileSystem files, Action<long> progress, CancellationToken cancellationToken)
{
    private const string ManifestPrefix = "MANIFEST-";
    private const int BlockBytes = 32 * 1024, HeaderBytes = 7, CurrentBytesMax = 64;
    private const uint CrcMask = 0xA282EAD8;

    /// <exception cref="CorruptionException">A file is corrupt or missing.</exception>
    public void Run()
    {
        foreach ((string path, long bytes, uint? crc) in ListFiles())
        {
            bool isManifest = Path.GetFileName(path).StartsWith(ManifestPrefix, StringComparison.Ordinal);
            if (!isManifest && crc is null)
                continue;
            using IFile? file = TryOpen(path);
            if (file is null)
            {
                if (ListFiles().Exists(live => string.Equals(live.Path, path, StringComparison.Ordinal)))
                    throw new CorruptionException(path, 0, "it is missing.");
            }
            else if (isManifest)
            {
                CheckManifest(file, bytes);
            }
            else if (RocksDbCheck.CompareCrc(file, crc!.Value, Step) is { } reason)
            {
                throw new CorruptionException(path, 0, reason);
            }
        }

        CheckCurrent();
    }

    private List<(string Path, long Bytes, uint? Crc)> ListFiles()
    {
        using RocksDbHandle.Call call = database.Enter();
        return RocksDbCheck.ListFiles(database.Db, database.Path);
    }

    private void Step(long bytes)
    {
        cancellationToken.ThrowIfCancellationRequested();
        database.ThrowIfClosing();
        progress(bytes);
    }

    private IFile? TryOpen(string path)
    {
        try
        {
            return files.Open(path, FileOpenMode.Read);
        }
        catch (IOException error) when (error is FileNotFoundException or DirectoryNotFoundException)
        {
            database.ThrowIfClosing();
            return null;
        }
    }

    /// <summary>Checks that CURRENT names a manifest. RocksDB may replace both meanwhile, so a wrong name must be read twice.</summary>
    private void CheckCurrent()
    {
        string path = Path.Combine(database.Path, "CURRENT");
        byte[] buffer = new byte[CurrentBytesMax];
        for (string? earlier = null; ;)
        {
            using IFile file = TryOpen(path) ?? throw new CorruptionException(path, 0, "it is missing.");
            string text = Encoding.ASCII.GetString(buffer, 0, file.Read(buffer, 0));
            if (text.StartsWith(ManifestPrefix, StringComparison.Ordinal) && text.EndsWith('\n')
                && files.FileExists(Path.Combine(database.Path, text[..^1])))
                return;
            database.ThrowIfClosing();
            if (string.Equals(text, earlier, StringComparison.Ordinal))
                throw new CorruptionException(path, 0, "it does not name a manifest.");
            earlier = text;
        }
    }

    /// <summary>Checks the records that the manifest had when it was listed. RocksDB may be appending a further one.</summary>
    /// <remarks><code>
    /// file    blocks of 32 KiB. A record never crosses a block's end, and a rest that is too short for a header is padding
    /// record  | masked CRC-32C of type and payload 4 | payload length 2 | type 1 | payload |        little-endian
    /// </code></remarks>
    private void CheckManifest(IFile file, long bytes)
    {
        byte[] buffer = new byte[BlockBytes];
        for (long start = 0; start < bytes; start += BlockBytes)
        {
            Span<byte> block = buffer.AsSpan(0, (int)Math.Min(BlockBytes, bytes - start));
            if (file.Read(block, start) < block.Length)
                throw new CorruptionException(file.Path, file.Length, $"it ends here, but {bytes:N0} bytes were written.");
            for (int at = 0, end; block.Length - at >= HeaderBytes; at = end)
            {
                end = at + HeaderBytes + BinaryPrimitives.ReadUInt16LittleEndian(block[(at + sizeof(uint))..]);
                uint stored = BitOperations.RotateLeft(BinaryPrimitives.ReadUInt32LittleEndian(block[at..]) - CrcMask, 15);
                if (end > block.Length || stored != Crc32C.Compute(block[(at + HeaderBytes - 1)..end]))
                    throw new CorruptionException(file.Path, start + at, "the record does not match its checksum.");
            }

            Step(block.Length);
        }
    }
}
