using System.Collections.ObjectModel;
using System.Data;
using System.Data.Common;
using System.Diagnostics.CodeAnalysis;
using ShardForge.Sql.Planner;
using ShardForge.Sql.Types;

namespace ShardForge.Sql;

/// <summary>Describes a result column for ADO.NET's <c>GetColumnSchema</c>.</summary>
internal sealed class ResultDbColumn : DbColumn
{
    public ResultDbColumn(ResultColumn column, int ordinal)
    {
        ColumnName = column.Name;
        ColumnOrdinal = ordinal;
        DataType = ClrValues.TypeOf(column.Type);
        DataTypeName = TypeModifier.Format(column.Type, column.Modifier);
        AllowDBNull = true;
        IsReadOnly = true;
        IsLong = false;

        // Type modifiers use PostgreSQL's encoding (typmod): the length plus 4, or (precision << 16 | scale) plus 4.
        int declared = column.Modifier - 4;
        ColumnSize = declared >= 0 && column.Type.IsString ? declared : column.Type.Length > 0 ? column.Type.Length : null;
        if (declared >= 0 && column.Type == SqlTypes.Numeric)
            (NumericPrecision, NumericScale) = (declared >> 16, ((declared & 0x7FF) ^ 1024) - 1024);
    }
}

internal static class SchemaTable
{
    /// <summary>Builds the result of <c>GetSchemaTable</c>, the older form of the column schema, which some libraries still use.</summary>
    [UnconditionalSuppressMessage("Trimming", "IL2111", Justification = "The column stores Type objects and calls none of their members.")]
    public static DataTable Create(ReadOnlyCollection<DbColumn> columns)
    {
        DataTable table = new("SchemaTable") { Locale = System.Globalization.CultureInfo.InvariantCulture };
        table.Columns.Add(SchemaTableColumn.ColumnName, typeof(string));
        table.Columns.Add(SchemaTableColumn.ColumnOrdinal, typeof(int));
        table.Columns.Add(SchemaTableColumn.ColumnSize, typeof(int));
        table.Columns.Add(SchemaTableColumn.DataType, typeof(Type));
        table.Columns.Add(SchemaTableColumn.AllowDBNull, typeof(bool));
        table.Columns.Add("DataTypeName", typeof(string));
        table.Columns.Add(SchemaTableColumn.NumericPrecision, typeof(int));
        table.Columns.Add(SchemaTableColumn.NumericScale, typeof(int));
        foreach (DbColumn column in columns)
        {
            // The size is left out, because a DataTable counts an emoji as two characters and would reject text that fits the column.
            table.Rows.Add(column.ColumnName, column.ColumnOrdinal, -1, column.DataType, true, column.DataTypeName, column.NumericPrecision,
                column.NumericScale);
        }

        return table;
    }
}
