using ShardForge.Sql.Catalog;
using ShardForge.Sql.Catalog.Security;
using ShardForge.Sql.Catalog.Sessions;
using ShardForge.Sql.PgCatalog.Texts;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;
using ShardForge.Sql.Types;
using ShardForge.Sql.Types.Overloads;
using static ShardForge.Sql.Types.Cell;

namespace ShardForge.Sql.PgCatalog.Relations;

/// <summary>The rows for user-defined functions and procedures in <c>pg_catalog</c> and <c>information_schema</c>.</summary>
internal static class RoutineRelations
{
    private const uint LanguageInternal = 12;
    private const uint LanguageC = 13;
    private const uint LanguageSql = 14;
    private const uint LanguagePlpgsql = 13_563;

    /// <summary>A routine's row. In relations that list parameters, <paramref name="Index"/> selects the parameter.</summary>
    private sealed record Entry(Routine Routine, CatalogImage Catalog, int Index = 0)
    {
        public RoutineParameter Parameter => Routine.Parameters[Index];

        public SqlType? Result => Routine.IsProcedure ? null : Catalog.Types.Get(Routine.Result);

        /// <summary>
        /// Returns an array with a value for each parameter, or NULL if no parameter satisfies <paramref name="isTold"/>.
        /// </summary>
        public SqlValue List(SqlType type, Func<RoutineParameter, bool> isTold, Func<RoutineParameter, SqlValue> valueOf) =>
            Routine.Parameters.Any(isTold) ? Cell.Array(type, Routine.Parameters.Select(valueOf)) : SqlValue.Null;
    }

    public static IReadOnlyDictionary<string, SystemRows> All { get; } = new Dictionary<string, SystemRows>
    {
        ["pg_proc"] = new SystemRows<Entry>(RoutinesOf)
        {
            IsCached = true,
            ["oid"] = static entry => Number(entry.Routine.Oid),
            ["proname"] = static entry => Text(entry.Routine.Name),
            ["pronamespace"] = static entry => Number(entry.Catalog.Objects.FindSchema(entry.Routine.Schema)!.Oid),
            ["proowner"] = static entry => Number(entry.Catalog.Security.OwnerOf(entry.Routine.Oid)),
            ["prolang"] = static entry => Number(entry.Routine.Language switch
            {
                "sql" => LanguageSql,
                "c" => LanguageC,
                Routine.Plpgsql => LanguagePlpgsql,
                _ => LanguageInternal,
            }),
            ["procost"] = static entry => SqlValue.From(entry.Routine.Cost),
            ["prorows"] = static entry => SqlValue.From(entry.Routine.ReturnsSet ? entry.Routine.Rows : 0),
            ["provariadic"] = static entry => Number(entry.Routine.Parameters.Where(static each => each.Mode == ParameterMode.Variadic)
                .Select(each => PolymorphicTypes.ElementOf(entry.Catalog.Types.Get(each.Type)).Oid).FirstOrDefault()),
            ["prokind"] = static entry => Letter(entry.Routine.KindName[0]),
            ["prosecdef"] = static entry => Flag(entry.Routine.IsSecurityDefiner),
            ["proleakproof"] = static entry => Flag(entry.Routine.IsLeakproof),
            ["proisstrict"] = static entry => Flag(entry.Routine.IsStrict),
            ["proretset"] = static entry => Flag(entry.Routine.ReturnsSet),
            ["provolatile"] = static entry => Letter("isv"[(int)entry.Routine.Volatility]),
            ["proparallel"] = static entry => Letter(entry.Routine.Parallel),
            ["pronargs"] = static entry => Number(entry.Routine.InputTypes.Count()),
            ["pronargdefaults"] = static entry => Number(entry.Routine.Parameters.Count(static each => each.Default is not null)),
            ["prorettype"] = static entry => Number(entry.Routine.Result),
            ["proargtypes"] = static entry => Vector(SqlTypes.Oid, entry.Routine.InputTypes.Select(static type => Number(type))),
            ["proallargtypes"] = static entry =>
                entry.List(SqlTypes.Oid, static each => each.Mode != ParameterMode.In, static each => Number(each.Type)),
            ["proargmodes"] = static entry =>
                entry.List(SqlTypes.InternalChar, static each => each.Mode != ParameterMode.In, static each => Letter((char)each.Mode)),
            ["proargnames"] = static entry =>
                entry.List(SqlTypes.Text, static each => each.Name.Length > 0, static each => Text(each.Name)),
            ["probin"] = static entry => Text(entry.Routine.Library),
            ["prosrc"] = static entry => Text(entry.Routine.BodyKind == RoutineBodyKind.Text ? entry.Routine.Body : ""),
            ["prosqlbody"] = static entry => Text(entry.Routine.BodyKind == RoutineBodyKind.Text ? null
                : new TokenEdits(Seal.Remove(entry.Routine.Body)).RemovePins().ToString()),
            ["proconfig"] = static entry => entry.Routine.AllSettings is [_, ..] settings
                ? Cell.Array(SqlTypes.Text, settings.Select(static each => Text($"{each.Name}={each.Value}"))) : SqlValue.Null,
            ["proacl"] = static entry => AccessList.ToValue(entry.Catalog.Security.GrantsOn(entry.Routine.Oid), entry.Catalog.Security),
        },
        ["information_schema.routines"] = new SystemRows<Entry>(UsableRoutinesOf)
        {
            ["specific_schema"] = static entry => Text(entry.Routine.Schema),
            ["specific_name"] = static entry => Text($"{entry.Routine.Name}_{entry.Routine.Oid}"),
            ["routine_schema"] = static entry => Text(entry.Routine.Schema),
            ["routine_name"] = static entry => Text(entry.Routine.Name),
            ["routine_type"] = static entry => Text(entry.Routine.IsAggregate ? null : entry.Routine.KindName.ToUpperInvariant()),
            ["data_type"] = static entry => entry.Result is { } result ? TypeFacts.NameOf(result) : SqlValue.Null,
            ["type_udt_schema"] = static entry => Text(entry.Result?.Schema),
            ["type_udt_name"] = static entry => Text(entry.Result?.Name),
            ["routine_body"] = static entry => Text(entry.Routine.Language == "sql" ? "SQL" : "EXTERNAL"),
            ["routine_definition"] = static entry => Text(entry.Routine.BodyKind == RoutineBodyKind.Text ? entry.Routine.Body : ""),
            ["external_language"] = static entry => Text(entry.Routine.Language.ToUpperInvariant()),
            ["parameter_style"] = static _ => Text("GENERAL"),
            ["is_deterministic"] = static entry => Word(entry.Routine.Volatility == Volatility.Immutable),
            ["sql_data_access"] = static _ => Text("MODIFIES"),
            ["is_null_call"] = static entry => entry.Routine.IsProcedure ? SqlValue.Null : Word(entry.Routine.IsStrict),
            ["schema_level_routine"] = static _ => Word(true),
            ["security_type"] = static entry => Text(entry.Routine.IsSecurityDefiner ? "DEFINER" : "INVOKER"),
            ["dtd_identifier"] = static entry => Text(entry.Routine.IsProcedure ? null : "0"),
            ["max_dynamic_result_sets"] = static _ => Number(0),
            ["as_locator"] = static _ => Word(false),
            ["is_udt_dependent"] = static _ => Word(false),
        }.InDatabase("specific_catalog", "routine_catalog", "type_udt_catalog"),
        ["information_schema.parameters"] = new SystemRows<Entry>(static server =>
            UsableRoutinesOf(server).SelectMany(static entry => entry.Routine.Parameters.Select((_, i) => entry with { Index = i })))
        {
            ["specific_schema"] = static entry => Text(entry.Routine.Schema),
            ["specific_name"] = static entry => Text($"{entry.Routine.Name}_{entry.Routine.Oid}"),
            ["ordinal_position"] = static entry => Number(entry.Index + 1),
            ["parameter_mode"] = static entry => Text((entry.Parameter.IsInput ? "IN" : "") + (entry.Parameter.IsOutput ? "OUT" : "")),
            ["parameter_name"] = static entry => Text(entry.Parameter.Name.Length == 0 ? null : entry.Parameter.Name),
            ["is_result"] = static _ => Word(false),
            ["as_locator"] = static _ => Word(false),
            ["data_type"] = static entry => TypeFacts.NameOf(entry.Catalog.Types.Get(entry.Parameter.Type)),
            ["udt_schema"] = static entry => Text(entry.Catalog.Types.Get(entry.Parameter.Type).Schema),
            ["udt_name"] = static entry => Text(entry.Catalog.Types.Get(entry.Parameter.Type).Name),
            ["dtd_identifier"] = static entry => Text($"{entry.Index + 1}"),
        }.InDatabase("specific_catalog", "udt_catalog")
            .With("parameter_default", static (entry, context) => Text(new RoutineText(entry.Routine, context).DefaultAt(entry.Index))),
    };

    private static IEnumerable<Entry> RoutinesOf(ServerView server) =>
        server.Objects.Defined.OfType<Routine>().Where(static routine => routine.IsCallable)
            .Select(routine => new Entry(routine, server.Catalog));

    private static IEnumerable<Entry> UsableRoutinesOf(ServerView server) =>
        RoutinesOf(server).Where(entry => server.Catalog.Security.May(server.User, NamedObject.Of(entry.Routine), Privileges.Execute));
}
