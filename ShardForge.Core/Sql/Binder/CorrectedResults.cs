using ShardForge.Sql.Binder.Expressions;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types;
using ShardForge.Sql.Types.Overloads;

namespace ShardForge.Sql.Binder;

/// <summary>Recognizes the operations whose results version 0.7 has corrected, so that an older index on them counts as outdated.</summary>
/// <remarks>
/// They are the powers of a numeric, the order of jsonb, a path step such as <c>' 1'</c>, and the row comparisons that
/// <see cref="RowComparisons"/> reports. An answer may be true too often, which costs one rebuild.
/// </remarks>
internal static class CorrectedResults
{
    public static bool AreOf(SqlFunction function, IReadOnlyList<BoundExpression> arguments) => function.Name switch
    {
        "<" or "<=" or ">" or ">=" => arguments[0].Type.Contains(SqlTypes.Jsonb.Oid),
        var name when IsPower(name) => function.Result == SqlTypes.Numeric,
        var name => FollowsPath(name) && arguments.Skip(1).Any(MayHaveSpacedStep),
    };

    public static bool MayHaveSpacedStep(BoundExpression path) => (path.Type.Element ?? path.Type).IsString && path switch
    {
        ConstantValue { Value.IsNull: true } => false,
        ConstantValue { Value: var value } => Array.Exists(path.Type.IsArray ? value.Array.Elements : [value],
            static step => !step.IsNull && step.Text is [<= ' ', ..]),
        ArrayValue or CastValue { KeepsValue: true } => path.Operands.Any(MayHaveSpacedStep),
        _ => true,
    };

    /// <summary>Judges the body of a routine by its words, because its types may be known only when it runs.</summary>
    public static bool MayBeIn(string body)
    {
        List<Token> tokens = Lexer.Read(body, parameterNames: null, out _);
        return tokens.Zip(tokens.Skip(1)).Any(static pair => pair is ({ Kind: not TokenKind.String, Text: var word }, var next)
            && (IsPower(word)
                || (word is "between" or "symmetric" && next.Text is "(" or "row")
                || (FollowsPath(word) && (next.Kind != TokenKind.String || next.Text.Contains('"', StringComparison.Ordinal)))));
    }

    private static bool IsPower(string name) => name is "^" or "pow" or "power" or "numeric_power" or "exp" or "numeric_exp";

    private static bool FollowsPath(string name) => name is "#>" or "#>>" or "#-" or "jsonb_set" or "jsonb_set_lax" or "jsonb_insert"
        or "json_extract_path" or "json_extract_path_text" or "jsonb_extract_path" or "jsonb_extract_path_text" or "jsonb_delete_path";
}
