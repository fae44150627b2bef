using ShardForge.Sql.Types;
using ShardForge.Sql.Types.Overloads;
using ShardForge.Sql.Types.Times;
using ShardForge.Sql.Types.Unicode;

namespace ShardForge.Sql.Catalog;

/// <summary>Tells which Unicode and time zone data the expressions of an index depend on, as <c>unicode 15.0.0, tzdb 2025b</c>.</summary>
/// <remarks>An entry for <c>upper(name)</c> or <c>at at time zone 'Asia/Almaty'</c> is found only with the data that computed it. This is
/// the problem for which PostgreSQL records collation versions.</remarks>
internal static class IndexDataVersion
{
    private const string Domains = "domains";

    /// <summary>Returns the version string, or null if the expressions depend on no such data, no text of a float and no domain.</summary>
    public static string? Of(RowExpression?[] expressions, bool hasTrigrams)
    {
        SqlFunction[] calls = [.. expressions.OfType<RowExpression>().SelectMany(static each => each.Calls)];
        string? unicode = hasTrigrams || calls.Any(NeedsUnicode) ? $"unicode {Characters.UnicodeVersion}" : null;
        string? zones = calls.Any(NeedsZones) ? $"tzdb {RegionZone.DatabaseVersion}" : null;
        string? floats = Array.Exists(expressions, static each => each is { PrintsFloats: true }) ? "floats" : null;
        string? domains = Array.Exists(expressions, static each => each is { DependsOnDomains: true }) ? Domains : null;
        return string.Join(", ", new[] { unicode, zones, floats, domains }.OfType<string>()) is [_, ..] version ? version : null;
    }

    /// <summary>Whether entries of this version are computed with domains; see <see cref="RowExpression.DependsOnDomains"/>.</summary>
    public static bool HasDomains(string? version) => version?.EndsWith(Domains, StringComparison.Ordinal) == true;

    // The body of a user-defined function may call anything.
    private static bool NeedsUnicode(SqlFunction function) => function.Schema is not null
        || function.Arguments.Contains(SqlTypes.JsonPath) || function.Name.Contains("regex", StringComparison.Ordinal)
        || function.Arguments.Contains(SqlTypes.RegConfig)
        || function.Name.Contains("iclike", StringComparison.Ordinal)
        || (function.Arguments is [{ IsString: true }, ..] && function.Name switch
        {
            "lower" or "upper" or "initcap" or "normalize" or "is_normalized" or "~~*" or "!~~*" or "~" or "!~" or "~*" or "!~*" => true,
            "substring" => function.Arguments is [_, { IsString: true }, ..],
            _ => false,
        });

    private static bool NeedsZones(SqlFunction function) => function.Schema is not null
        || function is { Name: "timezone", Arguments: [{ IsString: true }, _] } or { Name: "date_trunc", Arguments.Count: 3 };
}
