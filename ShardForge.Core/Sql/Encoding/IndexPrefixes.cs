using ShardForge.Sql.Types;
using ShardForge.Sql.Types.Formats;

namespace ShardForge.Sql.Encodings;

/// <summary>Cuts the keys of an index behind its first columns, without reading their values (<see cref="KeyEncoding"/>).</summary>
/// <param name="Keys">All of the index.</param>
/// <param name="Kinds">A letter for each of those columns.</param>
internal sealed record IndexPrefixes(KeyRange Keys, string Kinds) : KeyPrefixes
{
    private const char Integer = 'i', Text = 't', Uuid = 'u', Other = '?';
    private const byte Zero = 0x80, TextEnd = 0x01, UuidBytes = 17;

    public override ReadOnlyMemory<byte> Head => Keys.Start;

    /// <returns>Null: there is no column, or one whose end takes more to find.</returns>
    public static IndexPrefixes? TryCreate(ReadOnlySpan<byte> indexPrefix, KeyColumn[] columns)
    {
        string kinds = string.Concat(columns.Select(static column => column.IsDescending ? Other : KindOf(column.Type)));
        return kinds.Length == 0 || kinds.Contains(Other, StringComparison.Ordinal) ? null
            : new IndexPrefixes(NamespaceKey.Prefix(KeyNamespace.Tables, indexPrefix), kinds);
    }

    /// <remarks>A NULL is cut anywhere, so a search for one uses no filter. A text with an escaped 01 in it ends the prefix there.
    /// </remarks>
    public override ReadOnlySpan<byte> PrefixOf(ReadOnlySpan<byte> key)
    {
        int end = Head.Length;
        for (int i = 0; i < Kinds.Length && end < key.Length; i++)
        {
            int length = Kinds[i] switch
            {
                Integer => key[end] >= Zero ? 1 + key[end] - Zero : Zero - key[end],
                Text => key[end..].IndexOf(TextEnd) + 1,
                _ => UuidBytes,
            };
            end += length;
            if (Kinds[i] == Text && length > 1 && key[end - 2] == TextEnd + 1)
                break;
        }

        return key[..Math.Min(end, key.Length)];
    }

    private static char KindOf(SqlType type) =>
        StoredValue.IsInteger(type) ? Integer : type.Format.GetType() == typeof(TextFormat) ? Text : type.Format is UuidFormat ? Uuid : Other;
}
