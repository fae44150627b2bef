using ShardForge.Sql.Catalog;
using ShardForge.Sql.Ddl.Objects;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Parsing;
using ShardForge.Sql.Types;
using ShardForge.Sql.Types.Overloads;

namespace ShardForge.Sql.Ddl.SchemaChanges;

/// <summary>Finds the stored expressions that a node below feature level 4 cannot evaluate, so that it could not write to a table.</summary>
internal static class NewerExpressions
{
    private static readonly string[] s_functionParts = ["tsvector", "tsquery", "pg_current_xact_id", "pg_current_snapshot"];

    /// <summary>The built-in types that such a node does not know.</summary>
    public static SqlType[] Types { get; } =
    [
        SqlTypes.RefCursor, SqlTypes.AnyCompatibleRange, SqlTypes.AnyCompatibleNonArray,
        SqlTypes.Money, SqlTypes.MacAddress, SqlTypes.Xid8, SqlTypes.Snapshot, SqlTypes.TxidSnapshot, SqlTypes.Tid,
        SqlTypes.TsVector, SqlTypes.TsQuery, SqlTypes.RegConfig, SqlTypes.RegDictionary,
    ];

    public static bool AreIn(Table table, CatalogImage catalog) => TextSearchDefinitions.TextsOf(table).Any(HasNewName)
        || table.Columns.Select(static column => column.Generated).OfType<string>()
            .Concat(table.Indexes.SelectMany(static index => index.Expressions)).Any(text => CallsMutableRoutine(text, catalog));

    private static bool HasNewName(string text)
    {
        List<Token> tokens = Lexer.Read(text, null, out _);
        return Enumerable.Range(0, tokens.Count - 1).Any(at => TokenReader.IsName(tokens[at]) && tokens[at].Text is var name
            && (Follows(at, "collate") ? name is not ("C" or "POSIX" or "default" or "ucs_basic" or SystemRelation.PgCatalog)
                : Follows(at, "::") || (Follows(at, ".") && tokens[at - 2].Text == SystemRelation.PgCatalog && Follows(at - 2, "::"))
                ? Array.Exists(Types, type => type.Name == name)
                : tokens[at + 1].Is("(") && FunctionCatalog.BuiltIn.GetFunctions(name).Count > 0
                    && Array.Exists(s_functionParts, part => name.Contains(part, StringComparison.Ordinal))));

        bool Follows(int at, string word) => at > 0 && tokens[at - 1].Is(word);
    }

    // Such a node goes by a function's declaration, and not by its body.
    private static bool CallsMutableRoutine(string text, CatalogImage catalog)
    {
        List<Token> tokens = Lexer.Read(text, null, out _);
        return Enumerable.Range(0, Math.Max(tokens.Count - 3, 0)).Any(at => tokens[at + 1].Is(".") && tokens[at + 3].Is("(")
            && catalog.Defined.FindRoutines(tokens[at + 2].Text, [tokens[at].Text]) is [_, ..] overloads
            && overloads.All(static routine => routine.Volatility != Volatility.Immutable));
    }
}
