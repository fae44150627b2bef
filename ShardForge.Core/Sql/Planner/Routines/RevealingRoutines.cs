using System.Runtime.CompilerServices;
using ShardForge.Sql.Binder;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;

namespace ShardForge.Sql.Planner.Routines;

/// <summary>Finds out whether a routine reveals when it is called, because it may send a notice or call a sequence function.</summary>
/// <remarks>
/// A rollback undoes neither. So such a routine must not be called for a row while an earlier row can still fail, whatever its volatility.
/// As in <see cref="SelfContainedRoutines"/>, the answer rests on the words in its text and in that of every routine that it may call.
/// </remarks>
internal static class RevealingRoutines
{
    private static readonly ConditionalWeakTable<Routine, StrongBox<ObjectName[]?>> s_calls = [];

    public static bool AreCalledBy(BindContext plan) => plan.CalledRoutines.Exists(routine => Include(routine, plan));

    public static bool Include(Routine routine, BindContext plan) => !SelfContainedRoutines.KnowAllCalls(
        routine, plan, static each => s_calls.GetValue(each, static key => new StrongBox<ObjectName[]?>(FindCalls(key))).Value);

    /// <summary>Returns the names that a routine may call, or null if its own text may reveal the call.</summary>
    private static ObjectName[]? FindCalls(Routine routine)
    {
        List<Token> tokens = Lexer.Read(routine.Body, parameterNames: null, out SqlException? error);
        HashSet<ObjectName> calls = [];
        for (int at = 0; at + 1 < tokens.Count; at++)
        {
            (Token token, Token next) = (tokens[at], tokens[at + 1]);
            if (token.Kind != TokenKind.String
                && (token.Text, next.Text) is ("execute", _) or ("raise", "notice" or "info" or "warning" or "log" or "debug"))
            {
                return null;
            }

            // A user-defined operator is a routine whose name is its symbol.
            if (next.Is("(") || token.Kind == TokenKind.Symbol)
                calls.Add(new ObjectName(0, at > 1 && tokens[at - 1].Is(".") ? tokens[at - 2].Text : null, token.Text));
        }

        return error is not null || calls.Any(static name => SequenceCall.IsSequenceFunction(name.Name)) ? null : [.. calls];
    }
}
