using System.Xml;
using ShardForge.Sql.Syntax;

namespace ShardForge.Sql.Types.Xml;

/// <summary>Bounds the depth of an XPath expression, over which .NET recurses without looking at the stack.</summary>
/// <remarks>
/// Each step, predicate and operator nests the syntax tree one deeper. Two brackets side by side do not add up, and names, numbers and
/// strings add nothing. So <c>/a[@b='1/2'][c/d]</c> has a depth of three outside the brackets, and two more inside either.
/// </remarks>
internal static class XPathDepth
{
    private const int NestedBracketsMax = 32, LevelsMax = 200;

    /// <exception cref="SqlException">54001: the expression is too deep.</exception>
    public static void Check(string path)
    {
        Stack<(int Own, int Inside)> outer = [];
        (int own, int inside) = (0, 0);
        for (int at = 0; at < path.Length; at++)
        {
            char next = path[at];
            if (next is '"' or '\'')
            {
                at = path.IndexOf(next, at + 1) is >= 0 and var end ? end : path.Length;
            }
            else if (XmlConvert.IsStartNCNameChar(next))
            {
                int start = at;
                while (at + 1 < path.Length && XmlConvert.IsNCNameChar(path[at + 1]))
                    at++;
                own += path.AsSpan(start..(at + 1)) is "and" or "or" or "div" or "mod" ? 1 : 0;
            }
            else if (next is '(' or '[')
            {
                outer.Push((next == '[' ? own + 1 : own, inside));
                (own, inside) = (0, 0);
            }
            else if (next is ')' or ']' && outer.TryPop(out (int Own, int Inside) around))
            {
                (own, inside) = (around.Own, Math.Max(around.Inside, own + inside + 1));
            }
            else if (next is '/' or '|' or '+' or '-' or '*' or '=' or '<' or '>')
            {
                own++;
            }

            if (outer.Count > NestedBracketsMax || own + inside > LevelsMax)
                throw StackGuard.TooDeep();
        }
    }
}
