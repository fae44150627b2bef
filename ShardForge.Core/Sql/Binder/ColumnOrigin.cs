namespace ShardForge.Sql.Binder;

/// <summary>
/// The table or view column that a result column comes from, identified as in <c>pg_attribute</c>. Both numbers are zero for a computed
/// column. Drivers use the origin to look up keys and nullability.
/// </summary>
internal readonly record struct ColumnOrigin(uint Relation, int Number);
