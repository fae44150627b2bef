using System.Data;
using System.Data.Common;
using System.Globalization;
using System.Runtime.CompilerServices;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.AdoNet;

/// <summary>
/// Implements <c>DbConnection.GetSchema</c>. The collections have the same names and columns as Npgsql's, so that tools written for Npgsql
/// work.
/// </summary>
internal static class SchemaCollections
{
    /// <summary>
    /// A collection that is filled by a query. <paramref name="Restrictions"/> are the columns that can be filtered, in the order in which
    /// callers pass their values.
    /// </summary>
    private sealed record Collection(string Name, string Query, params IReadOnlyList<string> Restrictions);

    private const string OfUsers = "not in ('pg_catalog', 'information_schema')";

    private const string Constraints = """
        select constraint_catalog as "CONSTRAINT_CATALOG", constraint_schema as "CONSTRAINT_SCHEMA", constraint_name as "CONSTRAINT_NAME",
            table_catalog as "TABLE_CATALOG", table_schema as "TABLE_SCHEMA", table_name as "TABLE_NAME",
                constraint_type as "CONSTRAINT_TYPE",
            is_deferrable as "IS_DEFERRABLE", initially_deferred as "INITIALLY_DEFERRED"
        from information_schema.table_constraints where constraint_name !~ '^[0-9_]+_not_null$'
        """;

    private static readonly string[] s_ofConstraint = ["TABLE_CATALOG", "TABLE_SCHEMA", "TABLE_NAME", "CONSTRAINT_NAME"];

    private static readonly Collection[] s_queries =
    [
        new("Databases", """
            select datname as database_name, pg_get_userbyid(datdba) as owner, pg_encoding_to_char(encoding) as encoding from pg_database
            """, "database_name"),
        new("Schemata", "select catalog_name, schema_name, schema_owner from information_schema.schemata",
            "catalog_name", "schema_name", "schema_owner"),
        new("Tables", $"""
            select table_catalog, table_schema, table_name, table_type from information_schema.tables
            where table_type = 'BASE TABLE' and table_schema {OfUsers}
            """, "table_catalog", "table_schema", "table_name", "table_type"),
        new("Columns", """
            select table_catalog, table_schema, table_name, column_name, ordinal_position, column_default, is_nullable,
                udt_name as data_type,
                character_maximum_length, character_octet_length, numeric_precision, numeric_precision_radix, numeric_scale,
                    datetime_precision,
                character_set_catalog, character_set_schema, character_set_name, collation_catalog from information_schema.columns
            """, "table_catalog", "table_schema", "table_name", "column_name"),
        new("Views", $"""
            select table_catalog, table_schema, table_name, check_option, is_updatable from information_schema.views
            where table_schema {OfUsers}
            """, "table_catalog", "table_schema", "table_name"),
        new("MaterializedViews", """
            select current_database() as table_catalog, schemaname as table_schema, matviewname as table_name, matviewowner as table_owner,
                hasindexes as has_indexes, ispopulated as is_populated from pg_matviews
            """, "table_catalog", "table_schema", "table_name", "table_owner"),
        new("Users", "select usename as user_name, usesysid::int as user_sysid from pg_user", "user_name"),
        new("Indexes", """
            select current_database() as table_catalog, schemaname as table_schema, tablename as table_name, indexname as index_name,
                '' as type_desc
            from pg_indexes
            """, "table_catalog", "table_schema", "table_name", "index_name"),
        new("IndexColumns", """
            select current_database() as constraint_catalog, n.nspname as constraint_schema, i.relname as constraint_name,
                current_database() as table_catalog, n.nspname as table_schema, t.relname as table_name, a.attname as column_name,
                a.attnum::int as ordinal_position, i.relname as index_name, format_type(a.atttypid, a.atttypmod) as type_desc
            from pg_index x join pg_class i on i.oid = x.indexrelid join pg_class t on t.oid = x.indrelid
                join pg_namespace n on n.oid = t.relnamespace join pg_attribute a on a.attrelid = t.oid
            where a.attnum = any (x.indkey)
            """, "table_catalog", "table_schema", "table_name", "index_name", "column_name"),
        new("Constraints", Constraints, s_ofConstraint),
        new("PrimaryKey", $"{Constraints} and constraint_type = 'PRIMARY KEY'", s_ofConstraint),
        new("UniqueKeys", $"{Constraints} and constraint_type = 'UNIQUE'", s_ofConstraint),
        new("ForeignKeys", $"{Constraints} and constraint_type = 'FOREIGN KEY'", s_ofConstraint),
        new("ConstraintColumns", """
            select k.constraint_catalog, k.constraint_schema, k.constraint_name, k.table_catalog, k.table_schema, k.table_name,
                k.column_name,
                k.ordinal_position, c.constraint_type
            from information_schema.key_column_usage k join information_schema.table_constraints c
                on c.constraint_schema = k.constraint_schema and c.constraint_name = k.constraint_name and c.table_name = k.table_name
            """, "table_catalog", "table_schema", "table_name", "constraint_name", "column_name"),
        new("ReservedWords", $"select upper(word) as \"{DbMetaDataColumnNames.ReservedWord}\" from pg_get_keywords() where catcode <> 'U'"),
    ];

    private static readonly string[] s_others =
    [
        DbMetaDataCollectionNames.MetaDataCollections, DbMetaDataCollectionNames.Restrictions,
            DbMetaDataCollectionNames.DataSourceInformation,
        DbMetaDataCollectionNames.DataTypes,
    ];

    /// <exception cref="ArgumentException">The collection does not exist, or too many restrictions were given.</exception>
    public static async Task<DataTable> GetAsync(
        ShardForgeConnection connection, string name, IReadOnlyList<string?> restrictions, CancellationToken cancellationToken)
    {
        if (Array.Find(s_queries, each => each.Name.Equals(name, StringComparison.OrdinalIgnoreCase)) is { } collection)
            return await ReadAsync(connection, collection, restrictions, cancellationToken).ConfigureAwait(false);
        string known = Array.Find(s_others, each => each.Equals(name, StringComparison.OrdinalIgnoreCase))
            ?? throw new ArgumentException($"There is no collection {name}. GetSchema() lists those that there are.", nameof(name));
        if (restrictions.Count > 0)
            throw new ArgumentException($"The collection {known} takes no restrictions.", nameof(restrictions));
        return known switch
        {
            "MetaDataCollections" => ListCollections(),
            "Restrictions" => ListRestrictions(),
            "DataTypes" => ListTypes(),
            _ => DescribeSource(connection),
        };
    }

    private static async Task<DataTable> ReadAsync(
        ShardForgeConnection connection, Collection collection, IReadOnlyList<string?> restrictions, CancellationToken cancellationToken)
    {
        if (restrictions.Count > collection.Restrictions.Count)
        {
            throw new ArgumentException(
                $"The collection {collection.Name} takes {collection.Restrictions.Count} restrictions, not {restrictions.Count}.",
                    nameof(restrictions));
        }

        using ShardForgeCommand command = connection.CreateCommand();
        List<string> conditions = [];
        for (int i = 0; i < restrictions.Count; i++)
        {
            if (string.IsNullOrEmpty(restrictions[i]))
                continue;
            command.Parameters.Add(new ShardForgeParameter(null, restrictions[i]));
            conditions.Add($"{Identifiers.Quote(collection.Restrictions[i])} = ${command.Parameters.Count}");
        }

        string where = conditions.Count == 0 ? "" : $" where {string.Join(" and ", conditions)}";
#pragma warning disable CA2100 // The collections' queries and columns are constants; what the caller gives are parameters.
        command.CommandText = $"select * from ({collection.Query}) as collection{where}";
#pragma warning restore CA2100
        ShardForgeDataReader reader = await command.ExecuteReaderAsync(cancellationToken).ConfigureAwait(false);
        await using ConfiguredAsyncDisposable reading = reader.ConfigureAwait(false);
        DataTable table = Create(collection.Name);
        for (int i = 0; i < reader.FieldCount; i++)
            table.Columns.Add(reader.GetName(i), reader.GetFieldType(i));
        object[] row = new object[reader.FieldCount];
        while (await reader.ReadAsync(cancellationToken).ConfigureAwait(false))
        {
            reader.GetValues(row);
            table.Rows.Add(row);
        }

        return table;
    }

    private static DataTable Create(string name) => new(name) { Locale = CultureInfo.InvariantCulture };

    // ---- metadata collections, and others that need no query

    private static DataTable ListCollections()
    {
        DataTable table = Create(DbMetaDataCollectionNames.MetaDataCollections);
        table.Columns.Add(DbMetaDataColumnNames.CollectionName, typeof(string));
        table.Columns.Add(DbMetaDataColumnNames.NumberOfRestrictions, typeof(int));
        table.Columns.Add(DbMetaDataColumnNames.NumberOfIdentifierParts, typeof(int));
        foreach (string name in s_others)
            table.Rows.Add(name, 0, 0);
        foreach (Collection collection in s_queries)
            table.Rows.Add(collection.Name, collection.Restrictions.Count, collection.Restrictions.Count);
        return table;
    }

    private static DataTable ListRestrictions()
    {
        DataTable table = Create(DbMetaDataCollectionNames.Restrictions);
        table.Columns.Add(DbMetaDataColumnNames.CollectionName, typeof(string));
        table.Columns.Add("RestrictionName", typeof(string));
        table.Columns.Add("RestrictionDefault", typeof(string));
        table.Columns.Add("RestrictionNumber", typeof(int));
        foreach (Collection collection in s_queries)
        {
            for (int i = 0; i < collection.Restrictions.Count; i++)
                table.Rows.Add(collection.Name, collection.Restrictions[i], collection.Restrictions[i], i + 1);
        }

        return table;
    }

    private static DataTable ListTypes()
    {
        DataTable table = Create(DbMetaDataCollectionNames.DataTypes);
        table.Columns.Add(DbMetaDataColumnNames.TypeName, typeof(string));
        table.Columns.Add(DbMetaDataColumnNames.DataType, typeof(string));
        table.Columns.Add(DbMetaDataColumnNames.IsFixedLength, typeof(bool));
        table.Columns.Add(DbMetaDataColumnNames.IsNullable, typeof(bool));
        table.Columns.Add(DbMetaDataColumnNames.IsSearchable, typeof(bool));
        table.Columns.Add("OID", typeof(uint));
        foreach (SqlType type in SqlTypes.WithArrays)
        {
            if (!type.IsPseudo && type != SqlTypes.Unknown)
                table.Rows.Add(type.DisplayName, ClrValues.TypeOf(type).FullName, type.Length > 0, true, type.Format.HasOrder, type.Oid);
        }

        return table;
    }

    private static DataTable DescribeSource(ShardForgeConnection connection)
    {
        (string Name, object Value)[] facts =
        [
            (DbMetaDataColumnNames.CompositeIdentifierSeparatorPattern, "\\."),
            (DbMetaDataColumnNames.DataSourceProductName, "ShardForge"),
            (DbMetaDataColumnNames.DataSourceProductVersion, connection.ServerVersion),
            (DbMetaDataColumnNames.DataSourceProductVersionNormalized, "016.000.0000"),
            (DbMetaDataColumnNames.GroupByBehavior, (int)GroupByBehavior.Unrelated),
            (DbMetaDataColumnNames.IdentifierPattern, "^[\\p{L}_][\\p{L}\\p{N}_$]*$"),
            (DbMetaDataColumnNames.IdentifierCase, (int)IdentifierCase.Insensitive),
            (DbMetaDataColumnNames.OrderByColumnsInSelect, false),
            (DbMetaDataColumnNames.ParameterMarkerFormat, "@{0}"),
            (DbMetaDataColumnNames.ParameterMarkerPattern, "@[\\p{L}_][\\p{L}\\p{N}_]*"),
            (DbMetaDataColumnNames.ParameterNameMaxLength, Identifiers.BytesMax),
            (DbMetaDataColumnNames.QuotedIdentifierPattern, "\"(([^\"]|\"\")*)\""),
            (DbMetaDataColumnNames.QuotedIdentifierCase, (int)IdentifierCase.Sensitive),
            (DbMetaDataColumnNames.ParameterNamePattern, "^[\\p{L}_][\\p{L}\\p{N}_]*$"),
            (DbMetaDataColumnNames.StatementSeparatorPattern, ";"),
            (DbMetaDataColumnNames.StringLiteralPattern, "'(([^']|'')*)'"),
            (DbMetaDataColumnNames.SupportedJoinOperators,
                (int)(SupportedJoinOperators.Inner | SupportedJoinOperators.LeftOuter | SupportedJoinOperators.RightOuter
                | SupportedJoinOperators.FullOuter)),
        ];
        DataTable table = Create(DbMetaDataCollectionNames.DataSourceInformation);
        foreach ((string name, object value) in facts)
            table.Columns.Add(name, value is string ? typeof(string) : value is bool ? typeof(bool) : typeof(int));
        table.Rows.Add(Array.ConvertAll(facts, static fact => fact.Value));
        return table;
    }
}
