using System.Runtime.CompilerServices;
using ShardForge.Sql.Binder;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Parsing;
using ShardForge.Sql.Syntax.Tree;

namespace ShardForge.Sql.Planner.Routines;

/// <summary>Finds out whether a routine is self-contained: neither it nor anything that it calls uses a relation or has to wait.</summary>
/// <remarks>
/// Such a routine can be computed in the middle of an expression, as an index or an aggregate needs. The answer rests on the names in its
/// text, because the types of a body's expressions may be known only when it runs. So every overload of a called name counts.
/// </remarks>
internal static class SelfContainedRoutines
{
    private static readonly ConditionalWeakTable<Routine, StrongBox<ObjectName[]?>> s_calls = [];

    public static bool Include(Routine routine, BindContext plan) => KnowAllCalls(routine, plan, CallsOf);

    /// <summary>Returns whether <paramref name="callsOf"/> lists the calls of a routine, and of every routine that it reaches.</summary>
    public static bool KnowAllCalls(Routine routine, BindContext plan, Func<Routine, ObjectName[]?> callsOf)
    {
        HashSet<long> seen = [routine.Id];
        for (Stack<Routine> open = new([routine]); open.TryPop(out Routine? next);)
        {
            if ((next.Extension ?? next.Library) is not null)
                continue;
            if ((next.IsAggregate ? [] : callsOf(next)) is not { } calls)
                return false;
            IReadOnlyList<string> path = RoutinePlan.Enter(next, plan.Evaluation).SearchPath;
            foreach (Routine called in calls.SelectMany(
                name => plan.Catalog.Defined.FindRoutines(name.Name, name.Schema is { } schema ? [schema] : path))
                .Concat(next.Parts.Select(part => plan.Catalog.Defined.Find(part.Oid)).OfType<Routine>()))
            {
                if (seen.Add(called.Id))
                    open.Push(called);
            }
        }

        return true;
    }

    /// <summary>Returns the names that a routine may call, or null if it is not self-contained itself.</summary>
    public static ObjectName[]? CallsOf(Routine routine) =>
        s_calls.GetValue(routine, static each => new StrongBox<ObjectName[]?>(FindCalls(each))).Value;

    private static ObjectName[]? FindCalls(Routine routine)
    {
        try
        {
            if (routine is not { IsProcedure: false, IsSecurityDefiner: false, Settings: [] }
                || (routine.IsProcedural ? RoutineCall.Language.ListStatements(routine) : [routine.Body]) is not { } texts)
                return null;
            List<ObjectName> calls = [];
            return texts.Concat(routine.Parameters.Select(static each => $"select {each.Default}")).All(text => TryAddCalls(text, calls))
                && !calls.Exists(static name => MayWait(name.Name)) ? [.. calls.Distinct()] : null;
        }
        catch (SqlException error) when (error.SqlState != SqlState.StatementTooComplex)
        {
            // The call reports the error.
            return null;
        }
    }

    private static bool MayWait(string function) => SequenceCall.IsSequenceFunction(function) || SessionCall.IsSessionFunction(function)
        || function is TextSearchQueryNode.Statistics or TextSearchQueryNode.Rewrite;

    private static bool TryAddCalls(string text, List<ObjectName> calls)
    {
        Grammar grammar = new(text, parameterNames: null) { Relations = [], CteNames = [] };
        if (!grammar.Statements.ParseAll().TrueForAll(static parsed => parsed.Statement is Query query && query.OnlyReads()))
            return false;
        ReadOnlySpan<Token> tokens = grammar.Tokens.TakenSince(0);
        if (grammar.Relations.Count > 0 && !AreAllCtes(grammar.Relations, [.. grammar.CteNames], tokens))
            return false;
        for (int at = 0; at + 1 < tokens.Length; at++)
        {
            if (tokens[at + 1].Is("(") && tokens[at].Kind != TokenKind.Symbol)
                calls.Add(new ObjectName(0, at > 1 && tokens[at - 1].Is(".") ? tokens[at - 2].Text : null, tokens[at].Text));
        }

        return true;
    }

    /// <summary>Returns whether each relation is a CTE in scope. In <c>with t as (select * from t)</c>, the second t is a table.</summary>
    /// <remarks>After WITH RECURSIVE, which allows forward references, the name alone decides.</remarks>
    private static bool AreAllCtes(List<ObjectName> relations, HashSet<string> ctes, ReadOnlySpan<Token> tokens)
    {
        if (relations.Exists(name => name.Schema is not null || !ctes.Contains(name.Name)))
            return false;
        HashSet<int> positions = [.. relations.Select(static name => name.Position)];
        List<string> visible = [];
        Stack<(string? LastName, bool IsBody, int VisibleCount)> brackets = new();
        string? lastName = null;
        for (int at = 0; at < tokens.Length && !tokens[at].Is("recursive"); at++)
        {
            Token token = tokens[at];
            if (token.Is("("))
            {
                brackets.Push((lastName, at > 0 && (tokens[at - 1].Is("as") || tokens[at - 1].Is("materialized")), visible.Count));
            }
            else if (token.Is(")") && brackets.TryPop(out (string? LastName, bool IsBody, int VisibleCount) open))
            {
                visible.RemoveRange(open.VisibleCount, visible.Count - open.VisibleCount);
                lastName = open.LastName;
                if (open.IsBody && lastName is not null)
                    visible.Add(lastName);
            }
            else if (token.Is(";") && brackets.Count == 0)
            {
                visible.Clear();
            }
            else if (ctes.Contains(token.Text))
            {
                if (positions.Contains(token.Position) && !visible.Contains(token.Text))
                    return false;
                lastName = token.Text;
            }
        }

        return true;
    }
}
