using System.Buffers.Binary;
using ShardForge.Common;

namespace ShardForge.Consensus.NodeLog;

/// <summary>
/// The clean-shutdown marker: a file that records where the log ended, so that even the loss of the last batch is detected (R31).
/// </summary>
/// <remarks><code>
/// end | magic 8 | version 4 | crc 4 | log id 16 | segment 8 | offset 8 |           little-endian; crc: CRC-32C of all other fields
/// </code>
/// The file is written under a temporary name and renamed, so it appears atomically. The next open removes it before the first append. The
/// only format version is 1.
/// </remarks>
internal static class LogEndFile
{
    private const string Name = "end", NewName = "end.new";
    private const ulong Magic = 0x0144_4E45_4B52_4853;                      // "SHRKEND" 1
    private const int Version = 1, FileBytes = 48, CrcAt = 12;

    public static void Write(IFileSystem files, string directory, Guid logId, LogPosition end)
    {
        Span<byte> bytes = stackalloc byte[FileBytes];
        BinaryPrimitives.WriteUInt64LittleEndian(bytes, Magic);
        BinaryPrimitives.WriteInt32LittleEndian(bytes[8..], Version);
        logId.TryWriteBytes(bytes[16..], bigEndian: true, out _);
        BinaryPrimitives.WriteInt64LittleEndian(bytes[32..], end.Segment);
        BinaryPrimitives.WriteInt64LittleEndian(bytes[40..], end.Offset);
        BinaryPrimitives.WriteUInt32LittleEndian(bytes[CrcAt..], Crc(bytes));
        string newPath = Path.Combine(directory, NewName);
        DurableFile.Write(files, newPath, bytes);
        files.Rename(newPath, Path.Combine(directory, Name));
        files.FlushDirectory(directory);
    }

    /// <summary>Returns the recorded end of the log, or null if the log was not closed cleanly.</summary>
    public static LogPosition? Read(IFileSystem files, string directory, Guid logId)
    {
        string path = Path.Combine(directory, Name);
        if (!files.FileExists(path))
            return null;
        Span<byte> bytes = stackalloc byte[FileBytes];
        using (IFile file = files.Open(path, FileOpenMode.Read))
        {
            if (file.Read(bytes, 0) < FileBytes || BinaryPrimitives.ReadUInt64LittleEndian(bytes) != Magic)
                throw new CorruptionException(path, 0, "this is not a valid end file of a node log.");
        }

        uint stored = BinaryPrimitives.ReadUInt32LittleEndian(bytes[CrcAt..]), computed = Crc(bytes);
        if (stored != computed)
            throw new CorruptionException(path, 0, $"CRC-32C stored {stored:x8}, computed {computed:x8}.");
        if (BinaryPrimitives.ReadInt32LittleEndian(bytes[8..]) != Version)
            throw new ConfigurationException(
                "DataDirectory", $"{path} has format {BinaryPrimitives.ReadInt32LittleEndian(bytes[8..])}; this build reads {Version}. "
                + "Nothing was changed.");
        Guid id = new(bytes.Slice(16, 16), bigEndian: true);
        if (id != logId)
            throw new CorruptionException(path, 16, $"it belongs to log {id}, but the segments belong to log {logId}.");
        return new LogPosition(BinaryPrimitives.ReadInt64LittleEndian(bytes[32..]), BinaryPrimitives.ReadInt64LittleEndian(bytes[40..]));
    }

    public static bool Is(string path) => Path.GetFileName(path) is Name;

    public static bool Exists(IFileSystem files, string directory) => files.FileExists(Path.Combine(directory, Name));

    public static void Remove(IFileSystem files, string directory)
    {
        files.Delete(Path.Combine(directory, Name));
        files.FlushDirectory(directory);
    }

    private static uint Crc(ReadOnlySpan<byte> bytes) => Crc32C.Append(Crc32C.Compute(bytes[..CrcAt]), bytes[16..FileBytes]);
}
