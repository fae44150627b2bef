using System.Diagnostics.CodeAnalysis;

namespace ShardForge.Storage;

/// <summary>Argument validation shared by all engines, so that they reject the same input with the same messages.</summary>
internal static class StorageArguments
{
    internal const string KeyLimit = "StorageEngine.KeyBytes", ValueLimit = "StorageEngine.ValueBytes";

    public static void CheckKey(ReadOnlySpan<byte> key)
    {
        if (key.Length > StorageBatch.KeyBytesMax)
            ThrowKeyTooLong(key, StorageBatch.KeyBytesMax);
    }

    /// <summary>
    /// Validates a range bound or seek target. A bound may be one byte longer than a key, to allow a key's successor (the key plus a zero
    /// byte).
    /// </summary>
    public static void CheckBound(ReadOnlySpan<byte> bound)
    {
        if (bound.Length > StorageBatch.KeyBytesMax + 1)
            ThrowKeyTooLong(bound, StorageBatch.KeyBytesMax + 1);
    }

    public static void CheckRange(KeyRange range)
    {
        CheckBound(range.Start.Span);
        CheckBound(range.End.Span);
    }

    public static void CheckValue(int valueBytes)
    {
        if (valueBytes > StorageBatch.ValueBytesMax)
        {
            throw new LimitExceededException(ValueLimit, StorageBatch.ValueBytesMax, valueBytes,
                $"Value of {valueBytes:N0} bytes is over the limit of {StorageBatch.ValueBytesMax:N0} ({ValueLimit}). Nothing was written.");
        }
    }

    /// <summary>Validates the arguments of a versioned point lookup.</summary>
    public static void CheckVersion(ReadOnlySpan<byte> key, int suffixBytes, Span<byte> suffix)
    {
        CheckKey(key);
        ArgumentOutOfRangeException.ThrowIfNegative(suffixBytes);
        ArgumentOutOfRangeException.ThrowIfGreaterThan(suffixBytes, key.Length);
        if (suffix.Length < suffixBytes)
            throw new ArgumentException(
                $"The target for the version suffix has {suffix.Length:N0} bytes, it needs {suffixBytes:N0}.", nameof(suffix));
    }

    [DoesNotReturn]
    private static void ThrowKeyTooLong(ReadOnlySpan<byte> key, int keyBytesMax) =>
        throw new LimitExceededException(KeyLimit, keyBytesMax, key.Length,
            $"Key of {key.Length:N0} bytes is over the limit of {keyBytesMax:N0} ({KeyLimit}); it starts {Convert.ToHexString(key[..8])}. "
                + $"Nothing was written.");
}
