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

    public static bool Include(Routine routine, BindContext plan)
    {
        HashSet<long> seen = [routine.Id];
        for (Stack<Routine> open = new([routine]); open.TryPop(out Routine? next);)
        {
            if (next.Extension is not null || next.IsAggregate)
                continue;
            if (CallsOf(next) is not { } calls)
                return false;
            IReadOnlyList<string> path = RoutinePlan.Enter(next, plan.Evaluation).SearchPath;
            foreach (Routine called in calls.SelectMany(
                name => plan.Catalog.Defined.FindRoutines(name.Name, name.Schema is { } schema ? [schema] : path)))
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
        if (!grammar.Statements.ParseAll().TrueForAll(static parsed => parsed.Statement is Query query && query.OnlyReads())
            || grammar.Relations.Exists(name => name.Schema is not null || !grammar.CteNames.Contains(name.Name)))
            return false;
        ReadOnlySpan<Token> tokens = grammar.Tokens.TakenSince(0);
        for (int at = 0; at + 1 < tokens.Length; at++)
        {
            if (tokens[at + 1].Is("(") && tokens[at].Kind != TokenKind.Symbol)
                calls.Add(new ObjectName(0, at > 1 && tokens[at - 1].Is(".") ? tokens[at - 2].Text : null, tokens[at].Text));
        }

        return true;
    }
}
