using System.Globalization;
using System.Text;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types.Json;

namespace ShardForge.Sql.Types.JsonPaths;

/// <summary>Formats a <c>jsonpath</c> as PostgreSQL does, with quoted keys and with parentheses around nested operators.</summary>
internal static class PathText
{
    public static string Write(PathExpression path)
    {
        StringBuilder text = new(path.IsStrict ? "strict " : "");
        Write(text, path.Body, isInBrackets: true);
        return text.ToString();
    }

    /// <summary>Returns the precedence of the node's operator. A higher number binds more tightly.</summary>
    private static int PriorityOf(PathNode node) => node switch
    {
        PathLogic logic => logic.IsAnd ? 1 : 0,
        PathComparison or PathStartsWith => 2,
        PathArithmetic { Operator: '+' or '-' } => 3,
        PathArithmetic => 4,
        PathSign => 5,
        _ => 6,
    };

    private static void Write(StringBuilder text, PathNode node, bool isInBrackets)
    {
        StackGuard.Check();
        switch (node)
        {
            case PathLiteral literal:
                literal.Value.Write(text);
                break;
            case PathVariable variable:
                JsonString.WriteQuoted(text.Append('$'), variable.Name);
                break;
            case PathRoot or PathCurrent or PathLast:
                text.Append(node is PathRoot ? "$" : node is PathCurrent ? "@" : "last");
                break;
            case PathStep step:
                // Without parentheses, the dot after a number would be parsed as a decimal point.
                if (step.Source is PathLiteral { Value: JsonNumber })
                    WriteAround(text, "(", step.Source, ")");
                else
                    Write(text, step.Source, isInBrackets: true);
                WriteStep(text, step);
                break;
            case PathSign sign:
                text.Append(isInBrackets ? "(" : "").Append(sign.Operator);
                Write(text, sign.Operand, PriorityOf(sign.Operand) <= PriorityOf(sign));
                text.Append(isInBrackets ? ")" : "");
                break;
            case PathArithmetic sum:
                WriteBinary(text, sum, sum.Left, sum.Operator.ToString(), sum.Right, isInBrackets);
                break;
            default:
                WritePredicate(text, node, isInBrackets);
                break;
        }
    }

    private static void WriteBinary(StringBuilder text, PathNode whole, PathNode left, string symbol, PathNode right, bool isInBrackets)
    {
        text.Append(isInBrackets ? "(" : "");
        Write(text, left, PriorityOf(left) <= PriorityOf(whole));
        text.Append(' ').Append(symbol).Append(' ');
        Write(text, right, PriorityOf(right) <= PriorityOf(whole));
        text.Append(isInBrackets ? ")" : "");
    }

    private static void WritePredicate(StringBuilder text, PathNode node, bool isInBrackets)
    {
        switch (node)
        {
            case PathComparison comparison:
                WriteBinary(text, node, comparison.Left, comparison.Operator, comparison.Right, isInBrackets);
                break;
            case PathLogic logic:
                WriteBinary(text, node, logic.Left, logic.IsAnd ? "&&" : "||", logic.Right, isInBrackets);
                break;
            case PathStartsWith start:
                WriteBinary(text, node, start.Operand, "starts with", start.Start, isInBrackets);
                break;
            case PathNot not:
                WriteAround(text, "!(", not.Operand, ")");
                break;
            case PathIsUnknown unknown:
                WriteAround(text, "(", unknown.Operand, ") is unknown");
                break;
            case PathExists exists:
                WriteAround(text, "exists (", exists.Operand, ")");
                break;
            case PathLikeRegex like:
                text.Append(isInBrackets ? "(" : "");
                Write(text, like.Operand, PriorityOf(like.Operand) <= PriorityOf(like));
                JsonString.WriteQuoted(text.Append(" like_regex "), like.Pattern);
                if (like.Flags.Length > 0)
                    text.Append(" flag \"").Append(string.Concat("ismxq".Where(flag => like.Flags.Contains(flag)))).Append('"');
                text.Append(isInBrackets ? ")" : "");
                break;
        }
    }

    private static void WriteAround(StringBuilder text, string before, PathNode node, string behind)
    {
        text.Append(before);
        Write(text, node, isInBrackets: false);
        text.Append(behind);
    }

    private static void WriteStep(StringBuilder text, PathStep step)
    {
        switch (step)
        {
            case MemberStep { Key: null }:
                text.Append(".*");
                break;
            case MemberStep member:
                JsonString.WriteQuoted(text.Append('.'), member.Key);
                break;
            case AllElementsStep:
                text.Append("[*]");
                break;
            case ElementsStep elements:
                WriteSubscripts(text, elements.Subscripts);
                break;
            case DescendantsStep descendants:
                text.Append(".**").Append(DescribeLevels(descendants.First, descendants.Last));
                break;
            case MethodStep method:
                text.Append('.').Append(method.Name).Append('(');
                if (method.Argument is not null)
                    JsonString.WriteQuoted(text, method.Argument);
                text.Append(')');
                break;
            case FilterStep filter:
                WriteAround(text, "?(", filter.Condition, ")");
                break;
        }
    }

    private static void WriteSubscripts(StringBuilder text, IReadOnlyList<PathSubscript> subscripts)
    {
        text.Append('[');
        for (int i = 0; i < subscripts.Count; i++)
        {
            text.Append(i > 0 ? "," : "");
            Write(text, subscripts[i].First, isInBrackets: false);
            if (subscripts[i].Last is not { } last)
                continue;
            text.Append(" to ");
            Write(text, last, isInBrackets: false);
        }

        text.Append(']');
    }

    private static string DescribeLevels(int first, int last)
    {
        if (first == 0 && last == DescendantsStep.LeavesOnly)
            return "";
        return first == last ? $"{{{Name(first)}}}" : $"{{{Name(first)} to {Name(last)}}}";

        static string Name(int level) =>
            level == DescendantsStep.LeavesOnly ? "last" : level.ToString(CultureInfo.InvariantCulture);
    }
}
