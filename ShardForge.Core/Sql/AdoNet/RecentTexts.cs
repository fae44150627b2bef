using System.IO.Hashing;
using System.Runtime.InteropServices;
using ShardForge.Sql.Session;

namespace ShardForge.Sql;

/// <summary>What the commands of a data source have run of late, found without a lock. Dapper and its like make a new command for each
/// call, which so takes the same short ways as one that is used again.</summary>
/// <remarks>A text has one place, and takes it from the one that was there. Safe for concurrent use.</remarks>
internal sealed class RecentTexts
{
    private const int PlaceCount = 256, TextLengthMax = 4_096;

    private readonly Entry?[] _places = new Entry?[PlaceCount];

    /// <summary>How a text is parsed depends on the names of its parameters.</summary>
    internal sealed record Entry(RecentTexts Owner, string Text, string[] Names, PreparedText Prepared);

    /// <summary>Null: the text is not known with parameters of these names.</summary>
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
