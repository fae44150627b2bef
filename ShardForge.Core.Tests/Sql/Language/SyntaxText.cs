using System.Collections;
using System.Reflection;
using System.Text;
using ShardForge.Sql.Syntax.Tree;

namespace ShardForge.Tests.Sql.Language;

/// <summary>Prints a syntax tree on one line: the names of its records, and those members that differ from their defaults.</summary>
internal static class SyntaxText
{
    public static string Of(object node)
    {
        StringBuilder text = new();
        Write(text, node);
        return text.ToString();
    }

    private static void Write(StringBuilder text, object value)
    {
        switch (value)
        {
            case ObjectName name:
                text.Append(name);
                break;
            case OperatorName { Schema: null } name:
                text.Append(name.Symbol);
                break;
            case ColumnReference column:
                text.AppendJoin('.', column.Parts);
                break;
            case NumberLiteral number:
                text.Append(number.Text);
                break;
            case string or StringLiteral:
                text.Append('\'').Append((value as StringLiteral)?.Value ?? value).Append('\'');
                break;
            case IEnumerable list:
                text.Append('[');
                foreach (object item in list)
                {
                    Separate(text, '[');
                    Write(text, item);
                }

                text.Append(']');
                break;
            case SyntaxNode or ParsedStatement:
                WriteRecord(text, value);
                break;
            default:
                text.Append(value);
                break;
        }
    }

    private static void WriteRecord(StringBuilder text, object record)
    {
        text.Append(record.GetType().Name).Append('(');
        HashSet<string> positional = [.. record.GetType().GetConstructors()[0].GetParameters().Select(parameter => parameter.Name!)];
        PropertyInfo[] properties = record.GetType().GetProperties(BindingFlags.Public | BindingFlags.Instance);
        foreach (PropertyInfo property in properties.OrderBy(each => each.MetadataToken))
        {
            object? value = property.GetValue(record);
            bool isDefault = value is false or 0 or ICollection { Count: 0 } || (value is Enum flag && Convert.ToInt32(flag) == 0);
            if (value is null || isDefault || property.Name is "Position" or "Text")
                continue;
            Separate(text, '(');
            if (!positional.Contains(property.Name) || value is true or Enum or IList)
                text.Append(property.Name);
            if (value is true)
                continue;
            if (!positional.Contains(property.Name) || value is Enum or IList)
                text.Append('=');
            Write(text, value);
        }

        text.Append(')');
    }

    private static void Separate(StringBuilder text, char open)
    {
        if (text[^1] != open)
            text.Append(", ");
    }
}
