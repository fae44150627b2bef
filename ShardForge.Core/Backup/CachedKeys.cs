namespace ShardForge.Backup;

/// <summary>The keys in which ShardForge.AspNetCore has cached values and SignalR's messages.</summary>
/// <remarks>
/// They are copies of data that may be deleted since, so a purge deletes them, and backups and the archive leave them out. The versions of
/// the caches' tags are not among them. They are random numbers, and without them a value of an older backup would become valid again.
/// </remarks>
internal static class CachedKeys
{
    private static readonly byte[][] s_prefixes =
        [[.. "aspnetcore/hybrid-cache/value/"u8], [.. "aspnetcore/output-cache/value/"u8], [.. "aspnetcore/signalr/"u8]];

    public static IEnumerable<KeyRange> Ranges => s_prefixes.Select(static prefix => KeyRange.Prefix(prefix));

    public static bool Contains(ReadOnlySpan<byte> key)
    {
        foreach (byte[] prefix in s_prefixes)
        {
            if (key.StartsWith(prefix))
                return true;
        }

        return false;
    }
}
