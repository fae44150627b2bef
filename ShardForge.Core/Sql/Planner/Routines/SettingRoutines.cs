using System.Runtime.CompilerServices;
using System.Text.RegularExpressions;
using ShardForge.Sql.Binder;
using ShardForge.Sql.Binder.Subqueries;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;

namespace ShardForge.Sql.Planner.Routines;

/// <summary>Finds the routines that are ordered like <c>set_config</c>, because they call it or run SET or RESET.</summary>
/// <remarks>As in <see cref="RevealingRoutines"/>, the answer rests on the words in their text, here also on those in strings.</remarks>
internal static partial class SettingRoutines
{
    private static readonly ConditionalWeakTable<Routine, StrongBox<ObjectName[]?>> s_calls = [];

    public static bool Include(Routine routine, BindContext plan) => !SelfContainedRoutines.KnowAllCalls(
        routine, plan, static each => s_calls.GetValue(each, static key => new StrongBox<ObjectName[]?>(FindCalls(key))).Value);

    /// <summary>Returns the names that a routine may call, or null if its own text changes a setting.</summary>
    private static ObjectName[]? FindCalls(Routine routine)
    {
        List<Token> tokens = Lexer.Read(routine.Body, parameterNames: null, out _);
        HashSet<ObjectName> calls = [];
        for (int at = 0; at + 1 < tokens.Count; at++)
        {
            Token token = tokens[at];
            if (token.Kind == TokenKind.String ? DynamicChange().IsMatch(token.Text) : token.Text == OrderedCalls.SetConfig
                || (token.Text is "set" or "reset" && (at == 0 || tokens[at - 1].Text is ";" or "begin" or "then" or "else" or "loop")))
            {
                return null;
            }

            if (tokens[at + 1].Is("("))
                calls.Add(new ObjectName(0, at > 1 && tokens[at - 1].Is(".") ? tokens[at - 2].Text : null, token.Text));
        }

        return [.. calls];
    }

    [GeneratedRegex(@"^\s*(?:re)?set\s|set_config", RegexOptions.IgnoreCase | RegexOptions.CultureInvariant)]
    private static partial Regex DynamicChange();
}
