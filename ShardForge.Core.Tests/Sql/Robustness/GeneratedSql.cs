using System.Globalization;
using System.Text.RegularExpressions;

namespace ShardForge.Tests.Sql.Robustness;

/// <summary>Builds large statements from short patterns.</summary>
internal static partial class GeneratedSql
{
    /// <summary>
    /// Repeats the text between two <c>‖</c> signs. In a repeated part, <c>#</c> is the number of the round, from 1, and <c>§</c> is the
    /// number before it. Outside, <c>#</c> is the number of rounds.
    /// </summary>
    /// <example><c>select 0‖ + #‖</c> with two rounds gives <c>select 0 + 1 + 2</c>.</example>
    public static string Expand(string pattern, int rounds) => string.Concat(pattern.Split('‖').SelectMany((part, i) =>
        (i % 2 == 0 ? [rounds] : Enumerable.Range(1, rounds)).Select(round =>
            Counter().Replace(part, sign => (sign.Value == "#" ? round : round - 1).ToString(CultureInfo.InvariantCulture)))));

    [GeneratedRegex("[#§]")]
    private static partial Regex Counter();
}
