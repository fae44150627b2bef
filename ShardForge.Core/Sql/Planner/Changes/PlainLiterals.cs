using System.Globalization;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Planner.Changes;

/// <summary>
/// Converts literals that fit their columns without a cast directly to values. This lets most of a long INSERT skip expression binding.
/// </summary>
internal static class PlainLiterals
{
    /// <summary>Returns the literal's value, or null if it must be bound normally, which also reports any error.</summary>
    public static SqlValue? TryRead(Expression literal, Column column) => literal switch
    {
        NumberLiteral number => TryReadNumber(number.Text, column.DeclaredType),
        StringLiteral text when Fits(text.Value.Length, column) => SqlValue.From(text.Value),
        _ => null,
    };

    /// <summary>Returns the values by column, or null if any literal must be bound normally.</summary>
    public static SqlValue[][]? TryRead(LiteralRows rows, Column[] columns)
    {
        SqlValue[][] values = new SqlValue[rows.Width][];
        for (int row = 0; row < rows.Count; row++)
        {
            for (int i = 0; i < values.Length; i++)
            {
                if (TryRead(rows.TextAt(row, i), columns[i]) is not { } value)
                    return null;
                (values[i] ??= new SqlValue[rows.Count])[row] = value;
            }
        }

        return values;
    }

    private static SqlValue? TryRead(ReadOnlySpan<char> literal, Column column) => literal switch
    {
        ['\'', .. var text, _] => Fits(text.Length, column) ? SqlValue.From(text.ToString()) : null,
        ['n' or 'N', ..] => column.DeclaredType == column.DeclaredType.Base ? SqlValue.Null : null,       // a domain may forbid NULL
        _ => TryReadNumber(literal, column.DeclaredType),
    };

    private static SqlValue? TryReadNumber(ReadOnlySpan<char> number, SqlType type) =>
        (type == SqlTypes.Int8 || type == SqlTypes.Int4)
        && long.TryParse(number, NumberStyles.AllowLeadingSign, CultureInfo.InvariantCulture, out long whole)
        && (type == SqlTypes.Int8 || whole is >= int.MinValue and <= int.MaxValue) ? SqlValue.From(whole) : null;

    private static bool Fits(int textLength, Column column) =>
        (column.DeclaredType == SqlTypes.Text || column.DeclaredType == SqlTypes.VarChar)
        && (column.Modifier < 0 || textLength <= column.Modifier - TypeModifier.Header);
}
