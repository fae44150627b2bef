namespace ShardForge.Sql.Plan;

/// <summary>The column of a table or view that a result shows unchanged, as <c>pg_attribute</c> names it; zeros: there is none. Drivers
/// look up keys and nullability by it.</summary>
internal readonly record struct ColumnOrigin(uint Relation, int Number);
