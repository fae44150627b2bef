using System.Collections.ObjectModel;
using System.Data;
using System.Data.Common;
using ShardForge.Sql.Session;
using ShardForge.Sql.Types;

namespace ShardForge.Sql;

/// <summary>A column of a result, in the terms of ADO.NET.</summary>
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

        // Modifiers are PostgreSQL's: four more than the length, or than precision and scale in 16 bits each.
        int declared = column.Modifier - 4;
        ColumnSize = declared >= 0 && column.Type.IsString ? declared : column.Type.Length > 0 ? column.Type.Length : null;
        if (declared >= 0 && column.Type == SqlTypes.Numeric)
            (NumericPrecision, NumericScale) = (declared >> 16, ((declared & 0x7FF) ^ 1024) - 1024);
    }
}

internal static class SchemaTable
{
    /// <summary>The older form of the same, which some libraries ask for.</summary>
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
            // No size: a DataTable would count an emoji twice, and refuse a text that fits its column.
            table.Rows.Add(column.ColumnName, column.ColumnOrdinal, -1, column.DataType, true, column.DataTypeName, column.NumericPrecision,
                column.NumericScale);
        }

        return table;
    }
}
