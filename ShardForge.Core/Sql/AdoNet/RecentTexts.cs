using System.IO.Hashing;
using System.Runtime.InteropServices;
using ShardForge.Sql.Session;

namespace ShardForge.Sql;

/// <summary>
/// A lock-free cache of the SQL texts that a data source's commands ran recently. Dapper creates a new command for each call, and this
/// cache gives such commands the same fast paths as a command that is reused.
/// </summary>
/// <remarks>The cache is direct-mapped: each text hashes to one slot, and evicts the text that was there. Thread-safe.</remarks>
internal sealed class RecentTexts
{
    private const int PlaceCount = 256, TextLengthMax = 4_096;

    private readonly Entry?[] _places = new Entry?[PlaceCount];

    /// <summary>A cached text. The parameter names are part of the key, because they affect how the text is parsed.</summary>
    internal sealed record Entry(RecentTexts Owner, string Text, string[] Names, PreparedText Prepared);

    /// <summary>Returns the parsed text, or null if it is not cached with these parameter names.</summary>
    public PreparedText? Find(string text, ShardForgeParameterCollection parameters)
    {
        Entry? entry = parameters.LastRun;
        if (IsOf(entry, text, parameters))
            return entry!.Prepared;
        entry = text.Length <= TextLengthMax ? Volatile.Read(ref PlaceOf(text)) : null;
        return IsOf(entry, text, parameters) ? (parameters.LastRun = entry)!.Prepared : null;
    }

    public void Keep(string text, ShardForgeParameterCollection parameters, PreparedText prepared)
    {
        parameters.LastRun = new Entry(this, text, [.. parameters.All.Select(static parameter => parameter.ParameterName)], prepared);
        if (text.Length <= TextLengthMax)
            Volatile.Write(ref PlaceOf(text), parameters.LastRun);
    }

    private bool IsOf(Entry? entry, string text, ShardForgeParameterCollection parameters) =>
        entry?.Owner == this && entry.Text == text && parameters.HasNames(entry.Names);

    private ref Entry? PlaceOf(string text) => ref _places[XxHash3.HashToUInt64(MemoryMarshal.AsBytes(text.AsSpan())) % PlaceCount];
}
