using System.Buffers.Binary;
using ShardForge.Common;

namespace ShardForge.Storage.Lsm.Manifest;

/// <summary>
/// Reads and writes <c>CURRENT</c>, which names the live manifest, and <c>CLOSED</c>, which records the file lengths at the last clean
/// close.
/// </summary>
/// <remarks>
/// <code>
/// CURRENT | magic 8 | format version 4 | zero 4 | manifest number 8 | zero 4 | CRC-32C 4 of the preceding bytes |
/// CLOSED  | magic 8 | format version 4 | zero 4 | manifest number 8 | manifest end 8 | log number 8 | log end 8 | zero 4 |
///         | CRC-32C 4 of the preceding bytes |
/// </code>
/// CURRENT is replaced atomically: write, fsync, rename, directory fsync. CLOSED helps to detect files that were truncated while the engine
/// was closed. CLOSED is not fsynced and is ignored if invalid; a stale one stays true, because the files it names only grow or are
/// deleted. Versions of the formats: 1.
/// </remarks>
internal static class CurrentFile
{
    public const string Name = "CURRENT", TemporaryName = "CURRENT.tmp", ClosedName = "CLOSED";
    private const ulong CurrentMagic = 0x314E52435F464453, ClosedMagic = 0x31534C435F464453;    // "SDF_CRN1", "SDF_CLS1"
    private const uint Version = 1;
    private const int CurrentBytes = 32, ClosedBytes = 56;

    public static void Write(IFileSystem files, string directory, ulong manifestNumber)
    {
        string temporary = Path.Combine(directory, TemporaryName);
        DurableFile.Write(files, temporary, ManifestFormat.Header(CurrentMagic, Version, manifestNumber));

        // Make the directory entries of the manifest and SSTables durable first: a crash could keep the rename but lose an earlier entry.
        files.FlushDirectory(directory);
        files.Rename(temporary, Path.Combine(directory, Name));
        files.FlushDirectory(directory);
    }

    public static ulong Read(IFileSystem files, string directory)
    {
        string path = Path.Combine(directory, Name);
        byte[] bytes = ReadAll(files, path, CurrentBytes);
        if (bytes.Length != CurrentBytes || BinaryPrimitives.ReadUInt64LittleEndian(bytes) != CurrentMagic)
            throw new CorruptionException(path, 0, $"{bytes.Length:N0} bytes that do not name a manifest.");
        uint stored = BinaryPrimitives.ReadUInt32LittleEndian(bytes.AsSpan(28)), computed = Crc32C.Compute(bytes.AsSpan(0, 28));
        if (stored != computed)
            throw new CorruptionException(path, 0, $"CRC-32C stored {stored:x8}, computed {computed:x8}.");
        uint version = BinaryPrimitives.ReadUInt32LittleEndian(bytes.AsSpan(8));
        if (version != Version)
            throw new ConfigurationException(
                "DataDirectory", $"{path} has format {version}; this version of the library reads {Version}. Nothing was changed.");
        return BinaryPrimitives.ReadUInt64LittleEndian(bytes.AsSpan(16));
    }

    public static void WriteClosed(IFileSystem files, string directory, CleanEnd end)
    {
        byte[] bytes = new byte[ClosedBytes];
        BinaryPrimitives.WriteUInt64LittleEndian(bytes, ClosedMagic);
        BinaryPrimitives.WriteUInt32LittleEndian(bytes.AsSpan(8), Version);
        BinaryPrimitives.WriteUInt64LittleEndian(bytes.AsSpan(16), end.ManifestNumber);
        BinaryPrimitives.WriteInt64LittleEndian(bytes.AsSpan(24), end.ManifestEnd);
        BinaryPrimitives.WriteUInt64LittleEndian(bytes.AsSpan(32), end.LogNumber);
        BinaryPrimitives.WriteInt64LittleEndian(bytes.AsSpan(40), end.LogEnd);
        BinaryPrimitives.WriteUInt32LittleEndian(bytes.AsSpan(52), Crc32C.Compute(bytes.AsSpan(0, 52)));
        using IFile file = files.Open(Path.Combine(directory, ClosedName), FileOpenMode.CreateOrTruncate);
        file.Write(bytes, 0);
    }

    /// <summary>Returns the file lengths at the last clean close, or null if they are unknown.</summary>
    public static CleanEnd? ReadClosed(IFileSystem files, string directory)
    {
        string path = Path.Combine(directory, ClosedName);
        if (!files.FileExists(path))
            return null;
        byte[] bytes = ReadAll(files, path, ClosedBytes);
        if (bytes.Length != ClosedBytes || BinaryPrimitives.ReadUInt64LittleEndian(bytes) != ClosedMagic ||
            BinaryPrimitives.ReadUInt32LittleEndian(bytes.AsSpan(52)) != Crc32C.Compute(bytes.AsSpan(0, 52)) ||
            BinaryPrimitives.ReadUInt32LittleEndian(bytes.AsSpan(8)) != Version)
        {
            return null;
        }

        return new(BinaryPrimitives.ReadUInt64LittleEndian(bytes.AsSpan(16)), BinaryPrimitives.ReadInt64LittleEndian(bytes.AsSpan(24)),
            BinaryPrimitives.ReadUInt64LittleEndian(bytes.AsSpan(32)), BinaryPrimitives.ReadInt64LittleEndian(bytes.AsSpan(40)));
    }

    private static byte[] ReadAll(IFileSystem files, string path, int bytesMax)
    {
        using IFile file = files.Open(path, FileOpenMode.Read);
        byte[] bytes = new byte[Math.Min(file.Length, bytesMax + 1)];
        return bytes[..file.Read(bytes, 0)];
    }
}

/// <summary>The lengths of the manifest and the log at a clean close. Log number 0 means that there was no log.</summary>
internal readonly record struct CleanEnd(ulong ManifestNumber, long ManifestEnd, ulong LogNumber, long LogEnd);
