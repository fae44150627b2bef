using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types;
using ShardForge.Sql.Types.Collating;

namespace ShardForge.Sql.Catalog;

/// <summary>Tells which version of ICU the keys of an index depend on, as <c>153.120 (ICU 72.1)</c>.</summary>
/// <remarks>
/// Keys hold ICU's sort keys, which can change from one release of the library to the next even if the collation's version does not. In a
/// rolling deployment the nodes have different releases, so an index passes through two states in which all of them can write to it:
/// <code>
/// old version ─► suspended ─► portable, while the nodes differ ─► new version
/// </code>
/// </remarks>
internal static class IndexCollations
{
    /// <summary>The version of an index that has given up its entries. Queries and checks of uniqueness scan the table.</summary>
    public const string Suspended = "suspended";

    /// <summary>The version of an index whose keys are the texts themselves. It serves equality on every node, but no order.</summary>
    public const string Portable = "portable";

    public static bool NeedsIcu(SqlType type) => type.Collation is { Provider: CollationProvider.Icu }
        || (type is not { Fields: null, Element: null } && type.Contains(static part => part.Collation?.Provider == CollationProvider.Icu));

    /// <summary>Returns this node's version for the types of an index's keys and expressions, or null if they need no ICU.</summary>
    public static string? VersionOf(IEnumerable<SqlType> types)
    {
        SortedSet<string> locales = new(StringComparer.Ordinal);
        foreach (SqlType type in types.Where(NeedsIcu))
            type.Contains(Note);
        return locales.Count == 0 ? null : Icu.Instance is not { } icu ? "no ICU"
            : $"{string.Join(", ", locales.Select(static locale => IcuCollator.Of(locale).Version).Distinct())} (ICU {icu.Version})";

        bool Note(SqlType part)
        {
            if (part.Collation is { Provider: CollationProvider.Icu } used)
                locales.Add(used.Locale);
            return false;
        }
    }

    /// <summary>Returns the collation whose every use refuses an index that was built with another version.</summary>
    public static Collation Refuse(Table table, TableIndex index, string version) => Collation.Refusing(index.Name, () => new SqlException(
        SqlState.NotInRequiredState,
        $"index \"{index.Name}\" was built with collation version {index.CollationVersion}, but this node has {version}")
    {
        SchemaName = table.Schema,
        TableName = table.Name,
        ConstraintName = index.Name,
        Hint = "Give all nodes the same version of ICU. The cluster then rebuilds the index, as REINDEX TABLE "
            + $"{Identifiers.Quote(table.Name)} does.",
    });
}
