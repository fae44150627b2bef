using System.Runtime.CompilerServices;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Catalog;

/// <summary>Converts between ordinary SQL or syntax trees and the stored spelling, which 0.2.0 and 0.3.0 write and read too.</summary>
/// <remarks>
/// In a stored expression, <c>ARRAY[x]</c> stacks domains and <c>(a[1])[2]</c> means <c>a[1][2]</c>, as in 0.2.0. PostgreSQL's meanings
/// are spelled <c>ARRAY [x]</c> and <c>((a[1]))[2]</c>. A view without a revision always has the former, and any other the latter.
/// </remarks>
internal static class StoredSpelling
{
    private static readonly ConditionalWeakTable<string, Query> s_queries = [], s_convertedQueries = [];

    public static Expression Read(string stored) => SqlParser.ParseExpression(stored, static (node, tokens) =>
        (node is Subscript ? tokens[^2].Is("]") : tokens[0].Is("array") && tokens[1].Is("[") && tokens[0].End == tokens[1].Start)
            ? WithOldMeaning(node) : node);

    public static Query Read(View view) => view.Revision > 0
        ? s_queries.GetValue(view.Text, static text => (Query)SqlParser.Parse(text)[0].Statement)
        : s_convertedQueries.GetValue(view.Text,
            static text => (Query)SqlParser.Parse(text, convert: static (node, _) => WithOldMeaning(node))[0].Statement);

    private static Expression WithOldMeaning(Expression node) =>
        node is Subscript part ? part with { IsClosed = false } : (ArrayExpression)node with { StacksDomains = true };

    /// <summary>Whether a new query means the same as a stored view's. If it nests arrays, an equal text does not prove that.</summary>
    public static bool IsSameQuery(View stored, string text, bool nestsArrays) => stored.Text == text && !nestsArrays;

    public static string OpeningOf(ArrayConstructor array) =>
        !array.StacksDomains && array.Elements.Any(MayHaveDomain) ? "ARRAY [" : "ARRAY[";

    private static bool MayHaveDomain(Expression element) => element is not (StringLiteral or NumberLiteral or NullLiteral)
        && !(element is CastExpression { Type.Name: { Schema: null or "pg_catalog" } type } && SqlTypes.TryGet(type.Name, out _));

    /// <summary>Returns the parts that stand in the parentheses before a subscript.</summary>
    public static object[] OperandOf(Subscript outer) => outer.Operand is Subscript ? ["(", outer.Operand, ")"] : [outer.Operand];

    /// <summary>Converts a user's expression in a catalog, or without one a printed expression, whose arrays need no change.</summary>
    public static string FromSql(string text, CatalogImage? writtenIn = null)
    {
        (TokenEdits edits, Stack<int> open) = (new(text), []);
        foreach ((int at, (Token token, Token next)) in edits.Tokens.Zip(edits.Tokens.Skip(1)).Index())
        {
            if (token.Is("array") && next.Is("[") && token.End == next.Start
                && writtenIn?.Defined.Types.Definitions.Any(each => writtenIn.Types.Get(each.Oid).Base.IsArray) == true)
                edits.Append(at, " ");
            if (token.Is("("))
                open.Push(at);
            if (token.Is(")") && open.TryPop(out int first) && edits.Tokens[at - 1].Is("]") && next.Is("["))
            {
                edits.Append(first, "(");
                edits.Append(at, ")");
            }
        }

        return edits.ToString();
    }

    /// <summary>Returns a stored expression with ordinary subscripts. 0.2.0 has stored <c>a[1][2]</c> as <c>((a)[1])[2]</c>.</summary>
    public static string ToSql(string stored) => stored.Contains("])[", StringComparison.Ordinal)
        && Lexer.Read(stored, null, out _) is var tokens && !tokens.Exists(static token => token.Is("select"))
        && tokens.Zip(tokens.Skip(1), tokens.Skip(2)).Any(static each => each.First.Is("]") && each.Second.Is(")") && each.Third.Is("["))
            ? ExpressionText.Write(Read(stored)) : stored;

    /// <summary>Compares stored expressions. The spellings of ARRAY differ in meaning only where a domain is over an array.</summary>
    public static bool AreSame(string left, string right, bool hasArrayDomains) => hasArrayDomains ? ToSql(left) == ToSql(right)
        : Lexer.Read(ToSql(left), null, out _).Select(static token => (token.Kind, token.Text))
            .SequenceEqual(Lexer.Read(ToSql(right), null, out _).Select(static token => (token.Kind, token.Text)));
}
