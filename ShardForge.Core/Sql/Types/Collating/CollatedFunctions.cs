using System.Text;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types.Functions;
using ShardForge.Sql.Types.Overloads;
using ShardForge.Sql.Types.Patterns;

namespace ShardForge.Sql.Types.Collating;

/// <summary>The bodies of the built-in functions and operators whose result depends on the collation of their inputs.</summary>
/// <remarks>Polymorphic functions and aggregates are not here, because they compare by the format of their argument types.</remarks>
internal static class CollatedFunctions
{
    /// <summary>Returns the body under a collation, or null if the ordinary one is right. The types have that collation.</summary>
    public static FunctionBody? TryBind(SqlFunction function, IReadOnlyList<SqlType> types, Collation collation)
    {
        if (function is not { IsNative: true, Kind: FunctionKind.Scalar, Arguments: [{ IsString: true }, ..] })
            return null;
        if (function.Name is "=" or "<>" or "<" or "<=" or ">" or ">=")
        {
            return types[0].Format is CollatedFormat format && !(format.KeepsEquality && function.Name is "=" or "<>")
                ? ComparisonFunctions.Bind(function.Name, format) : null;
        }

        if (function.Extension is not null)
            return null;
        if (FindRefusal(function, collation) is { } refusal)
            return (_, _) => throw refusal();
        if (collation.IsBinary && !collation.IsAscii)
            return null;
        bool isNegated = function.Name.StartsWith('!');
        return function.Name.TrimStart('!') switch
        {
            "lower" => Mapping(Icu.Case.Lower),
            "upper" => Mapping(Icu.Case.Upper),
            "initcap" => Mapping(Icu.Case.Title),
            "~~*" when MapperOf(collation, Icu.Case.Lower) is var lower =>
                (arguments, _) => SqlValue.From(LikePattern.Matches(lower(arguments[0].Text), lower(arguments[1].Text)) != isNegated),
            "~" when collation.IsAscii => Matching($"{PatternParser.AsciiFlag}"),
            "~*" when collation.IsAscii => Matching($"i{PatternParser.AsciiFlag}"),
            _ => null,
        };

        FunctionBody Mapping(Icu.Case wanted)
        {
            Func<string, string> map = MapperOf(collation, wanted);
            return (arguments, _) => SqlValue.From(map(arguments[0].Text));
        }

        FunctionBody Matching(string flags) => (arguments, context) => SqlValue.From(
            RegularExpression.Compile(arguments[1].Text, flags).IsMatch(arguments[0].Text, context.GetCancellation()) != isNegated);
    }

    /// <summary>Returns the error of a function that cannot work under a collation, or null.</summary>
    public static Func<SqlException>? FindRefusal(SqlFunction function, Collation collation)
    {
        string? what = function.Name.TrimStart('!') switch
        {
            "~~" when collation.Refusal is null => "LIKE",
            "~~*" => "ILIKE",
            "~" or "~*" => "regular expressions",
            "substring" when function.Arguments is [_, { IsString: true }, ..] => "regular expressions",
            "strpos" or "position" or "replace" or "split_part" or "string_to_array" or "string_to_table" or "starts_with" or "^@" =>
                "substring searches",
            "lower" or "upper" or "initcap" when collation.Refusal is not null => "",
            var name => name.StartsWith("regexp_", StringComparison.Ordinal) ? "regular expressions" : null,
        };
        return what is null ? null : collation.Refusal ?? (collation.IsDeterministic ? null
            : () => new SqlException(SqlState.FeatureNotSupported, $"nondeterministic collations are not supported for {what}"));
    }

    private static Func<string, string> MapperOf(Collation collation, Icu.Case wanted)
    {
        byte[] locale = Icu.ToTerminated(collation.Locale);
        return collation.IsAscii ? text => MapAscii(text, wanted) : text => Icu.Required.Map(text, wanted, locale);
    }

    private static string MapAscii(string text, Icu.Case wanted)
    {
        if (wanted != Icu.Case.Title && Ascii.IsValid(text))
            return wanted == Icu.Case.Lower ? text.ToLowerInvariant() : text.ToUpperInvariant();
        char[] result = text.ToCharArray();
        for (int i = 0; i < result.Length; i++)
        {
            bool isUpper = wanted == Icu.Case.Upper || (wanted == Icu.Case.Title && (i == 0 || !char.IsAsciiLetterOrDigit(text[i - 1])));
            if (char.IsAsciiLetter(text[i]))
                result[i] = isUpper ? char.ToUpperInvariant(text[i]) : char.ToLowerInvariant(text[i]);
        }

        return new string(result);
    }
}
