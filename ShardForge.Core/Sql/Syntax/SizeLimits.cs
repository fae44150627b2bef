namespace ShardForge.Sql.Syntax;

/// <summary>PostgreSQL's limits on the numbers of columns, arguments and array elements, with its error messages.</summary>
/// <remarks>The limits apply to new statements and definitions. A stored definition that exceeds them stays usable.</remarks>
internal static class SizeLimits
{
    public const int TableColumnsMax = 1_600;

    private const int RowEntriesMax = 1_664, KeyColumnsMax = 32, ArgumentsMax = 100, DimensionsMax = 6;

    // A quarter of PostgreSQL's limit, because an element takes 16 bytes here.
    private const int ElementsMax = 0x1FFFFFF;

    /// <summary>Checks the columns of a table, a view or a composite type.</summary>
    public static void CheckColumns(int count) => Check(count <= TableColumnsMax, $"tables can have at most {TableColumnsMax} columns");

    /// <summary>Checks a list that becomes one row. <paramref name="lists"/> names its kind, such as <c>target lists</c>.</summary>
    public static void CheckEntries(int count, string lists, int position = 0)
    {
        if (count > RowEntriesMax)
            throw new SqlException(SqlState.TooManyColumns, $"{lists} can have at most {RowEntriesMax} entries", position);
    }

    public static void CheckIndexColumns(int count) =>
        Check(count <= KeyColumnsMax, $"cannot use more than {KeyColumnsMax} columns in an index");

    public static void CheckForeignKeyColumns(int count) =>
        Check(count <= KeyColumnsMax, $"cannot have more than {KeyColumnsMax} keys in a foreign key");

    public static void CheckArguments(int count, int position)
    {
        if (count > ArgumentsMax)
            throw new SqlException(SqlState.TooManyArguments, $"cannot pass more than {ArgumentsMax} arguments to a function", position);
    }

    /// <summary>Checks an array before it is allocated.</summary>
    public static void CheckArray(long elements, int dimensions = 1)
    {
        if (dimensions > DimensionsMax)
        {
            throw new SqlException(SqlState.LimitExceeded,
                $"number of array dimensions ({dimensions}) exceeds the maximum allowed ({DimensionsMax})");
        }

        if (elements > ElementsMax)
            throw new SqlException(SqlState.LimitExceeded, $"array size exceeds the maximum allowed ({ElementsMax})");
    }

    private static void Check(bool fits, string message)
    {
        if (!fits)
            throw new SqlException(SqlState.TooManyColumns, message);
    }
}
