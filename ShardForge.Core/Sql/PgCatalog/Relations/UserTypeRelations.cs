using ShardForge.Sql.Binder;
using ShardForge.Sql.Binder.Expressions;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Catalog.Security;
using ShardForge.Sql.Catalog.Sessions;
using ShardForge.Sql.Planner;
using ShardForge.Sql.Planner.Printing;
using ShardForge.Sql.Types;
using ShardForge.Sql.Types.Formats;
using static ShardForge.Sql.Types.Cell;

namespace ShardForge.Sql.PgCatalog.Relations;

/// <summary>Enums, domains, composite types and row types in <c>pg_catalog</c> and <c>information_schema</c>.</summary>
internal static class UserTypeRelations
{
    private sealed record Entry(SqlType Type, CatalogImage Catalog)
    {
        public uint SchemaOid => Catalog.Objects.FindSchema(Type.Schema)!.Oid;

        /// <summary>The base type of a domain, or null for other types.</summary>
        public TypePart? Parent => Type.Definition is { Kind: UserTypeKind.Domain } domain ? domain.Parts[0] : null;

        public SqlValue FunctionAt(int place) => Number(BuiltInFunction.Find(BaseType.Of(Type).Functions[place])?.Oid ?? 0);
    }

    private sealed record Label(UserType Type, EnumLabel Value);

    private sealed record Check(Entry Domain, DomainCheck Rule);

    public static IReadOnlyDictionary<string, SystemRows> All { get; } = new Dictionary<string, SystemRows>
    {
        ["pg_type"] =
            new SystemRows<Entry>(static server => server.Catalog.Types.DefinedBy(server.Objects).SelectMany(
            static type => new[] { type, type.Array }, (_, type) => new Entry(type, server.Catalog)))
            {
                IsCached = true,
                ["oid"] = static entry => Number(entry.Type.Oid),
                ["typname"] = static entry => Text(entry.Type.Name),
                ["typnamespace"] = static entry => Number(entry.SchemaOid),
                ["typowner"] = static entry => Number(entry.Catalog.Security.OwnerOf(CatalogTypes.SourceOf(entry.Type.Oid))),
                ["typlen"] = static entry => Number(entry.Type.Length),
                ["typbyval"] = static entry => Flag(BaseType.Of(entry.Type).IsByValue),
                ["typtype"] = static entry =>
                    Letter(entry.Type.IsArray ? 'b' : (char)(entry.Type.Definition?.Kind ?? UserTypeKind.Composite)),
                ["typcategory"] = static entry => Letter((char)entry.Type.Category),
                ["typisdefined"] = static _ => Flag(true),
                ["typdelim"] = static entry => Letter(entry.Type.Format.Delimiter),
                ["typrelid"] = static entry => Number(entry.Type.Fields is null ? 0 : CatalogTypes.SourceOf(entry.Type.Oid)),
                ["typsubscript"] = static entry => entry.FunctionAt(7),
                ["typelem"] = static entry => Number(entry.Type.Element?.Oid ?? 0),
                ["typarray"] = static entry => Number(entry.Type.ArrayOid),
                ["typinput"] = static entry => entry.FunctionAt(0),
                ["typoutput"] = static entry => entry.FunctionAt(1),
                ["typreceive"] = static entry => entry.FunctionAt(2),
                ["typsend"] = static entry => entry.FunctionAt(3),
                ["typanalyze"] = static entry => entry.FunctionAt(6),
                ["typalign"] = static entry => Letter(BaseType.Of(entry.Type).Alignment),
                ["typstorage"] = static entry => Letter(BaseType.Of(entry.Type).Storage),
                ["typnotnull"] = static entry => Flag(entry.Type.Definition?.IsNotNull == true),
                ["typbasetype"] = static entry => Number(entry.Parent?.Type ?? 0),
                ["typtypmod"] = static entry => Number(entry.Parent?.Modifier ?? TypeModifier.None),
                ["typcollation"] = static entry => Number(CollationRelations.CollationOf(entry.Type, entry.Catalog)),
                ["typacl"] = static entry => AccessList.ToValue(entry.Catalog.Security.GrantsOn(entry.Type.Oid), entry.Catalog.Security),
            }.With("typdefault", DefaultOf).With("typdefaultbin", static (entry, context) =>
                DefaultOf(entry, context) is { IsNull: false } printed ? Text(StoredSpelling.FromSql(printed.Text)) : SqlValue.Null),
        ["pg_range"] = new SystemRows<SqlType>(static server => SqlTypes.All
            .Concat(server.Objects.Types.Select(type => server.Catalog.Types.Get(type.Oid)))
            .Where(static type => type.RangeElement is not null))
        {
            IsCached = true,
            ["rngtypid"] = static range => Number(range.Oid),
            ["rngsubtype"] = static range => Number(range.RangeElement!.Oid),
            ["rngmultitypid"] = static range => SqlTypes.MultirangeOf(range) is { } type ? Number(type.Oid) : SqlValue.Null,
            ["rngsubopc"] = static range => Number(BaseType.Of(range.RangeElement!).OperatorClass),
            ["rngcanonical"] = static _ => Number(0),
            ["rngsubdiff"] = static _ => Number(0),
        }.With("rngcollation", static (range, context) => Number(
            CollationRelations.CollationOf(range.RangeElement!.WithOwn(range.Definition?.Parts[0].Collation), context.Server!.Catalog))),
        ["pg_enum"] =
            new SystemRows<Label>(static server => server.Objects.Types.SelectMany(static type => type.Labels,
            static (type, label) => new Label(type, label)))
            {
                IsCached = true,
                ["oid"] = static label => Number(Oids.Of(label.Value.Id)),
                ["enumtypid"] = static label => Number(label.Type.Oid),
                ["enumsortorder"] = static label => SqlValue.From(label.Value.SortOrder),
                ["enumlabel"] = static label => Text(label.Value.Name),
            },
        ["pg_constraint"] = new SystemRows<Check>(ChecksOf)
        {
            IsCached = true,
            ["oid"] = static check => Number(Oids.Of(check.Rule.Id)),
            ["conname"] = static check => Text(check.Rule.Name),
            ["connamespace"] = static check => Number(check.Domain.SchemaOid),
            ["contype"] = static _ => Letter('c'),
            ["convalidated"] = static check => Flag(check.Rule.IsValidated),
            ["contypid"] = static check => Number(check.Domain.Type.Oid),
            ["confupdtype"] = static _ => Letter(' '),
            ["confdeltype"] = static _ => Letter(' '),
            ["confmatchtype"] = static _ => Letter(' '),
            ["conislocal"] = static _ => Flag(true),
            ["conbin"] = static check => Text(TreeOf(check)),
        },
        ["information_schema.domains"] = WithTypeFacts(new SystemRows<Entry>(static server => TypesOf(server, UserTypeKind.Domain))
        {
            ["domain_schema"] = static entry => Text(entry.Type.Schema),
            ["domain_name"] = static entry => Text(entry.Type.Name),
            ["udt_schema"] = static entry => Text(entry.Type.Parent!.Schema),
            ["udt_name"] = static entry => Text(entry.Type.Parent!.Name),
            ["dtd_identifier"] = static _ => Text("1"),
        }.InDatabase("domain_catalog", "udt_catalog").With("domain_default", DefaultOf), static entry => entry.Type.Parent!,
            static entry => entry.Parent!.Modifier),
        ["information_schema.domain_udt_usage"] = new SystemRows<Entry>(static server => TypesOf(server, UserTypeKind.Domain))
        {
            ["udt_schema"] = static entry => Text(entry.Type.Parent!.Schema),
            ["udt_name"] = static entry => Text(entry.Type.Parent!.Name),
            ["domain_schema"] = static entry => Text(entry.Type.Schema),
            ["domain_name"] = static entry => Text(entry.Type.Name),
        }.InDatabase("udt_catalog", "domain_catalog"),
        ["information_schema.domain_constraints"] = new SystemRows<Check>(ChecksOf)
        {
            ["constraint_schema"] = static check => Text(check.Domain.Type.Schema),
            ["constraint_name"] = static check => Text(check.Rule.Name),
            ["domain_schema"] = static check => Text(check.Domain.Type.Schema),
            ["domain_name"] = static check => Text(check.Domain.Type.Name),
            ["is_deferrable"] = static _ => Word(false),
            ["initially_deferred"] = static _ => Word(false),
        }.InDatabase("constraint_catalog", "domain_catalog"),
        ["information_schema.check_constraints"] = new SystemRows<Check>(ChecksOf)
        {
            IsCached = true,
            ["constraint_schema"] = static check => Text(check.Domain.Type.Schema),
            ["constraint_name"] = static check => Text(check.Rule.Name),
        }.InDatabase("constraint_catalog").With("check_clause", static (check, context) => Text(Describe(check, isPretty: false, context))),
        ["information_schema.column_domain_usage"] =
            new SystemRows<ColumnEntry>(static server => server.Objects.UserColumns.Where(static column => column.Type.IsDomain))
            {
                ["domain_schema"] = static column => Text(column.Type.Schema),
                ["domain_name"] = static column => Text(column.Type.Name),
                ["table_schema"] = static column => Text(column.Relation.Schema.Name),
                ["table_name"] = static column => Text(column.Relation.Name),
                ["column_name"] = static column => Text(column.Name),
            }.InDatabase("domain_catalog", "table_catalog"),
        ["information_schema.user_defined_types"] = new SystemRows<Entry>(static server => TypesOf(server, UserTypeKind.Composite))
        {
            ["user_defined_type_schema"] = static entry => Text(entry.Type.Schema),
            ["user_defined_type_name"] = static entry => Text(entry.Type.Name),
            ["user_defined_type_category"] = static _ => Text("STRUCTURED"),
            ["is_instantiable"] = static _ => Word(true),
        }.InDatabase("user_defined_type_catalog"),
        ["information_schema.attributes"] =
            WithTypeFacts(new SystemRows<ColumnEntry>(static server =>
            server.Objects.Relations.Where(static each => each.Kind == 'c').SelectMany(static type => type.Columns))
            {
                ["udt_schema"] = static column => Text(column.Relation.Schema.Name),
                ["udt_name"] = static column => Text(column.Relation.Name),
                ["attribute_name"] = static column => Text(column.Name),
                ["ordinal_position"] = static column => Number(column.Number),
                ["is_nullable"] = static column => Word(column.Type.Definition?.IsNotNull != true),
                ["dtd_identifier"] = static column => Text($"{column.Number}"),
                ["is_derived_reference_attribute"] = static _ => Word(false),
                ["attribute_udt_schema"] = static column => Text(column.Type.Schema),
                ["attribute_udt_name"] = static column => Text(column.Type.Name),
            }.InDatabase("udt_catalog", "attribute_udt_catalog"), static column => column.Type, static column => column.Modifier),
    };

    /// <summary>Adds the columns with which the SQL standard describes a type.</summary>
    public static SystemRows<T> WithTypeFacts<T>(SystemRows<T> rows, Func<T, SqlType> typeOf, Func<T, int> modifierOf)
        where T : class => CollationRelations.WithCollation(rows, typeOf)
        .With("data_type", (row, _) => TypeFacts.NameOf(typeOf(row)))
        .With("character_maximum_length", (row, _) => TypeFacts.LengthOf(typeOf(row), modifierOf(row)))
        .With("character_octet_length", (row, _) => TypeFacts.BytesOf(typeOf(row), modifierOf(row)))
        .With("numeric_precision", (row, _) => TypeFacts.PrecisionOf(typeOf(row), modifierOf(row)))
        .With("numeric_precision_radix", (row, _) => TypeFacts.RadixOf(typeOf(row)))
        .With("numeric_scale", (row, _) => TypeFacts.ScaleOf(typeOf(row), modifierOf(row)))
        .With("datetime_precision", (row, _) => TypeFacts.TimePrecisionOf(typeOf(row), modifierOf(row)));

    private static IEnumerable<Entry> TypesOf(ServerView server, UserTypeKind kind) =>
        server.Objects.Types.Where(type => type.Kind == kind)
            .Select(type => new Entry(server.Catalog.Types.Get(type.Oid), server.Catalog));

    private static IEnumerable<Check> ChecksOf(ServerView server) =>
        TypesOf(server, UserTypeKind.Domain)
            .SelectMany(static domain => domain.Type.Definition!.Checks, static (domain, rule) => new Check(domain, rule));

    private static SqlValue DefaultOf(Entry entry, EvaluationContext context) =>
        Text(entry.Type.Definition?.Default is { } text ? DescribeDefault(text, entry.Type, context) : null);

    public static string DescribeDefault(string text, SqlType type, EvaluationContext context)
    {
        PlanContext plan = CreatePlan(context);
        Scope scope = new(outer: null);
        BoundExpression value = plan.Expressions.Bind(StoredSpelling.Read(text), scope);
        int fields = type.Base == SqlTypes.Interval ? type.ModifierOr(TypeModifier.None) : TypeModifier.None;
        return new ExpressionPrinter(plan.Written!, new ScopeTable("", []), isPretty: false, context) { Steps = scope.Subqueries }
            .Print(value.Type == SqlTypes.Unknown ? plan.Types.Assign(value, type.Base, fields, 0) : value, text);
    }

    /// <returns>The definition of a domain's CHECK constraint, or null if none has that oid.</returns>
    public static string? DescribeCheck(uint oid, bool isPretty, EvaluationContext context) => ChecksOf(context.Server!)
        .Where(check => Oids.Of(check.Rule.Id) == oid).Select(check => $"CHECK {Describe(check, isPretty, context)}")
            .FirstOrDefault();

    /// <returns>The condition of the domain's CHECK constraint that has this <c>conbin</c>, or null if none has.</returns>
    public static string? TryPrintCheck(string tree, bool isPretty, EvaluationContext context) =>
        ChecksOf(context.Server!).Where(check => TreeOf(check) == tree).Select(check => Print(check, isPretty, context)).FirstOrDefault();

    // pg_get_expr is not told the domain, and equal texts are printed differently for different base types.
    private static string TreeOf(Check check) => FormattableString.Invariant($"{check.Rule.Condition} /* {check.Domain.Type.Oid} */");

    private static string Describe(Check check, bool isPretty, EvaluationContext context) =>
        $"({Print(check, isPretty, context)}){(check.Rule.IsValidated ? "" : " NOT VALID")}";

    private static string Print(Check check, bool isPretty, EvaluationContext context)
    {
        PlanContext plan = CreatePlan(context);
        BoundExpression condition = DomainBinder.BindCondition(plan, check.Rule.Condition, check.Domain.Type.Base);
        return new ExpressionPrinter(plan.Written!, new ScopeTable("", []), isPretty, context).Print(condition, check.Rule.Condition);
    }

    private static PlanContext CreatePlan(EvaluationContext context) =>
        new(context.Server!.Catalog, context with { SkipsPrivilegeChecks = true }, new ParameterTable([], names: null)) { Written = new() };
}
