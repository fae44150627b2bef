using ShardForge.Sql.Catalog;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Parsing;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Ddl.SchemaChanges;

/// <summary>Finds the SQL of PostgreSQL 17 and 18 that version 0.6 cannot run, in a text that is about to be stored.</summary>
/// <remarks>It reads tokens, because the body of a routine is bound only when it runs.</remarks>
internal static class NewerSyntax
{
    /// <summary>Whether a text has a form of MERGE or RETURNING that version 0.6 cannot parse.</summary>
    public static bool IsIn(List<Token> tokens)
    {
        for (int at = 0; at < tokens.Count; at++)
        {
            if (Are(tokens, at, "not", "matched", "by") || Are(tokens, at, "returning", "with", "(")
                || Are(tokens, at, "(", "merge", "into")
                || (Are(tokens, at, "merge", "into") && FindLists(tokens, at, isOfOneStatement: true).Count > 0))
            {
                return true;
            }
        }

        return false;
    }

    /// <summary>Whether a RETURNING list of a routine has an <c>old</c> or <c>new</c> that is no variable, alias or column.</summary>
    public static bool HasRowVersions(Routine routine, CatalogImage catalog)
    {
        if (routine.Result == SqlTypes.Trigger.Oid)
            return false;
        List<Token> tokens = Lexer.Read(routine.Body, null, out _);
        HashSet<int> listed = FindLists(tokens, from: 0, isOfOneStatement: false);
        return Means("old") || Means("new");

        bool Means(string name)
        {
            int[] uses = [.. Enumerable.Range(1, Math.Max(tokens.Count - 2, 0))
                .Where(at => TokenReader.IsName(tokens[at]) && tokens[at].Text == name && !tokens[at - 1].Is("."))];

            // A row that is declared, or given as a parameter, keeps the name. Any other variable has no fields.
            bool isTaken = Array.Exists(uses, at => !listed.Contains(at) && !tokens[at + 1].Is("."));
            RoutineParameter? parameter = routine.Parameters.FirstOrDefault(each => each.Name == name);
            if (parameter is null ? isTaken : catalog.Types.Find(parameter.Type) is not { IsRow: false })
                return false;
            return Array.Exists(uses, at => listed.Contains(at) && (tokens[at + 1].Is(".")
                || (parameter is null && !tokens[at - 1].Is("as") && !catalog.Tables.Any(table => table.FindColumn(name) >= 0))));
        }
    }

    private static bool Are(List<Token> tokens, int at, params ReadOnlySpan<string> words)
    {
        for (int i = 0; i < words.Length; i++)
        {
            if (at + i >= tokens.Count || tokens[at + i].Text != words[i]
                || tokens[at + i].Kind is not (TokenKind.Keyword or TokenKind.Identifier or TokenKind.Symbol))
            {
                return false;
            }
        }

        return true;
    }

    /// <summary>Returns the indexes of the tokens in RETURNING lists. Of one statement, lists in parentheses are left out.</summary>
    private static HashSet<int> FindLists(List<Token> tokens, int from, bool isOfOneStatement)
    {
        HashSet<int> listed = [];
        (int depth, int? listDepth) = (0, null);
        for (int at = from; at < tokens.Count && !(isOfOneStatement && tokens[at].Is(";")); at++)
        {
            depth += tokens[at].Is("(") ? 1 : tokens[at].Is(")") ? -1 : 0;
            if (depth < listDepth || tokens[at].Is(";") || Are(tokens, at, "into") || Are(tokens, at, "loop"))
                listDepth = null;
            if (listDepth is not null)
                listed.Add(at);
            else if (Are(tokens, at, "returning") && (!isOfOneStatement || depth == 0))
                listDepth = depth;
        }

        return listed;
    }
}
