using System.Globalization;
using System.Runtime.InteropServices;
using System.Text.RegularExpressions;
using ShardForge.Common;

namespace ShardForge.RocksDb;

/// <summary>Turns RocksDB's errors into typed exceptions. The C API reports a status only as its text.</summary>
internal static partial class RocksDbErrors
{
    /// <summary>Returns the text of an error and frees it, or returns null if there was no error.</summary>
    public static string? Take(nint error)
    {
        if (error == 0)
            return null;
        string message = Marshal.PtrToStringUTF8(error)!;
        RocksDbNative.rocksdb_free(error);
        return message;
    }

    /// <summary>Throws the exception for an error of the database in a directory, if there was one.</summary>
    public static void Check(nint error, string directory)
    {
        if (Take(error) is { } message)
            throw IsDiskFull(message) ? DiskFull(message, directory) : Translate(message, directory);
    }

    /// <summary>Whether an error is a full disk, the only one from which RocksDB recovers by itself.</summary>
    public static bool IsDiskFull(string message) => message.StartsWith("IO error: No space left on device", StringComparison.Ordinal);

    public static OverloadedException DiskFull(string message, string directory)
    {
        string text = $"The disk of {directory} is full: {message}. RocksDB takes neither puts nor deletes until there is room for one "
            + "memtable. Nothing was written; free some space and try again.";
        return new(text, Translate(message, directory)) { Reason = OverloadReason.DiskFull };
    }

    public static Exception Translate(string message, string directory)
    {
        if (IsDiskFull(message) || message.EndsWith("Disk quota exceeded", StringComparison.Ordinal))
            return new IOException(message, DiskErrors.DiskFull(directory, 0, 0).HResult);
        if (message.StartsWith("Shutdown in progress", StringComparison.Ordinal))
            return new ObjectDisposedException(nameof(Storage.IStorageEngine));

        // These two come before corruption, because an open reports every SSTable that it cannot read as corrupt.
        if (message.Contains(": Too many open files", StringComparison.Ordinal))
            return new IOException(message, Faults.NoDescriptors(directory).HResult);
        if (message.Contains(": Permission denied", StringComparison.Ordinal))
            return new UnauthorizedAccessException(message);
        if (message.StartsWith("Corruption", StringComparison.Ordinal)
            || message.StartsWith("IO error: No such file", StringComparison.Ordinal)
            || message.Contains("CURRENT: does not exist", StringComparison.Ordinal))
        {
            Match place = Place().Match(message.Replace(directory, "", StringComparison.Ordinal));
            long offset = long.TryParse(place.Groups["offset"].ValueSpan, CultureInfo.InvariantCulture, out long found) ? found : 0;
            return new CorruptionException(Path.Combine(directory, place.Groups["file"].Value), offset, message);
        }

        return message.Contains("While fsync", StringComparison.Ordinal) || message.Contains("While fdatasync", StringComparison.Ordinal)
            ? new FlushFailedException(message)
            : new IOException(message);
    }

    [GeneratedRegex(@"(?<file>\d+\.(sst|log)|MANIFEST-\d+|CURRENT)( offset (?<offset>\d+))?", RegexOptions.ExplicitCapture)]
    private static partial Regex Place();
}
