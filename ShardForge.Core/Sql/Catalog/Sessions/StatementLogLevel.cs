namespace ShardForge.Sql.Catalog.Sessions;

/// <summary>The values of <c>log_statement</c>. Each logs what those before it do.</summary>
internal enum StatementLogLevel
{
    None,
    Ddl,
    Mod,
    All,
}
