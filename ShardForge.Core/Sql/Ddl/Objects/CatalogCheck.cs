using ShardForge.Sql.Binder;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Catalog.Security;
using ShardForge.Sql.Ddl.Definitions;
using ShardForge.Sql.Planner;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Ddl.Objects;

/// <summary>What is wrong with an object of the catalog.</summary>
/// <param name="Oid">The object's OID.</param>
/// <param name="Schema">The object's schema, or null if it has none.</param>
/// <param name="Name">The object's name.</param>
/// <param name="Part">The column, constraint, index, trigger, rule or policy, or else the object's name.</param>
/// <param name="Description">What is wrong, such as <c>trigger calls a function that does not exist</c>.</param>
internal sealed record CatalogFault(uint Oid, string? Schema, string Name, string Part, string Description);

/// <summary>Finds the objects of one database's catalog that refer to missing or changed ones, or that exist twice.</summary>
/// <remarks>
/// Locks keep DDL from leaving such objects, but releases up to 0.3 could lose a lock and still commit. References by id are looked up,
/// and each stored text must still resolve to its ids. A function body in a string is left out, as PostgreSQL lets that go stale too.
/// </remarks>
internal sealed class CatalogCheck(DdlContext context)
{
    private readonly CatalogImage _catalog = context.Catalog;
    private readonly List<CatalogFault> _faults = [];
    private readonly HashSet<(string Schema, string Name, string Kind)> _names = [];
    private CatalogFault _current = null!;

    public List<CatalogFault> Run()
    {
        foreach (string schema in _catalog.Schemas)
            Check(_catalog.Objects.FindSchema(schema)!.Oid, schema: null, schema, "schema", static () => { });
        foreach (Table table in _catalog.Tables)
            Check(Oids.Of(table.Id), table.Schema, table.Name, "table", () => CheckTable(table));
        foreach (View view in _catalog.Views)
            Check(Oids.Of(view.Id), view.Schema, view.Name, "view", () => CheckView(view));
        foreach (Sequence sequence in _catalog.Sequences)
            Check(Oids.Of(sequence.Id), sequence.Schema, sequence.Name, "sequence", () => CheckSequence(sequence));
        foreach (SchemaObject defined in _catalog.Defined.All)
            Check(defined.Oid, defined.Schema, defined.Name, KindOf(defined), () => CheckDefined(defined));
        foreach (DatabaseEntry database in _catalog.Database.IsDefault ? _catalog.Databases.All : [])
            Check(database.Id.Oid, schema: null, database.Id.IsDefault ? DatabaseImage.Alias : database.Name, "database", static () => { });
        return [.. _faults.Distinct()];
    }

    private static string KindOf(SchemaObject defined) => NamedObject.WordOf(NamedObject.Of(defined).Kind);

    private void Check(uint oid, string? schema, string name, string kind, Action checkParts)
    {
        if (SchemaNames.IsTemporary(schema ?? name))
            return;
        context.Cancellation.ThrowIfCancellationRequested();
        _current = new CatalogFault(oid, schema, name, name, "");
        Require(schema is null || _catalog.Objects.FindSchema(schema) is not null, name, $"{kind} is in a schema that does not exist");
        Require(IsRole(_catalog.Security.OwnerOf(oid)), name, $"{kind} is owned by a role that does not exist");
        Require(_catalog.Security.ColumnGrantsOn(oid).Values.SelectMany(static grants => grants)
            .All(grant => IsRole(grant.Grantee) && IsRole(grant.Grantor)), name, $"{kind} has a privilege of a role that does not exist");
        Try(name, kind, checkParts);
        Try(name, kind, () => DefinitionSite.AllOf(_catalog, Oids.IdOf(oid)).ForEach(site => CheckDefinition(site, kind)));
    }

    private void CheckTable(Table table)
    {
        RequireUnique(table.Name, "relation");
        foreach (long id in table.Inherits.Append(table.Parent).Where(static id => id != 0))
        {
            Table? parent = _catalog.FindTable(id);
            Require(parent is not null, table.Name, "table has a parent that does not exist");
            foreach (Column column in parent?.Columns.Where(static column => !column.IsHidden) ?? [])
            {
                Require(table.FindColumn(column.Name) is >= 0 and int own && table.Columns[own].Type.Oid == column.Type.Oid,
                    column.Name, "column of the parent is missing or has another type");
            }
        }

        foreach (Column column in table.Columns)
        {
            Require(column.SequenceId is not { } sequence || _catalog.FindSequence(sequence) is not null,
                column.Name, "column draws from a sequence that does not exist");
            Require(HasRelationOf(column.DeclaredType.Oid), column.Name, "column has a type that does not exist");
        }

        foreach (TableIndex index in table.Indexes.Where(static index => !index.IsHidden))
            RequireUnique(index.Name, "relation");
        foreach (ForeignKey key in table.ForeignKeys)
        {
            Require(_catalog.FindTable(key.ReferencedTable) is { } target && key.TryFindTarget(target) is not null,
                key.Name, "foreign key references a table or a key that does not exist");
        }

        CheckRules(table.Id);
    }

    private void CheckView(View view)
    {
        if (!view.IsMaterialized)
        {
            RequireUnique(view.Name, "relation");
            CheckRules(view.Id);
        }

        foreach (ViewColumn column in view.Columns)
            Require(IsType(column.TypeOid), column.Name, "column has a type that does not exist");

        // A new relation may have taken the name that the text uses.
        if (!Require(view.Sources.All(IsRelation), view.Name, "view reads a relation that does not exist"))
            return;
        EvaluationContext anybody = context.Evaluation with { SkipsPrivilegeChecks = true };
        QueryPlan query = ViewExpander.Plan(new PlanContext(_catalog, anybody, new ParameterTable([], names: null)), view);

        // Some functions had other result types in the releases that did not count revisions.
        foreach ((ViewColumn column, SqlType shown) in view.Revision == 0 ? []
            : view.Columns.Zip(query.Columns.Select(static each => each.Value.Type)))
        {
            Require(_catalog.Types.Find(column.TypeOid) is not { IsPseudo: false } type || shown.IsPseudo
                || shown == SqlTypes.Unknown || shown.Base.Oid == type.Base.Oid,
                column.Name, "column no longer has the type that the view was made with");
        }
    }

    private void CheckRules(long relation)
    {
        foreach (RowRule rule in _catalog.FindRules(relation)?.All ?? [])
        {
            Require(rule is not Trigger trigger || IsRoutine(trigger.Function), rule.Name, "trigger calls a function that does not exist");
            Require(rule is not Policy policy || policy.Roles.All(IsRole), rule.Name, "policy names a role that does not exist");
            foreach (int column in (rule as Trigger)?.Columns ?? [])
            {
                Require(_catalog.Objects.GetRelation(relation).FindColumn(column) is not null,
                    rule.Name, "trigger names a column that does not exist");
            }
        }
    }

    private void CheckSequence(Sequence sequence)
    {
        RequireUnique(sequence.Name, "relation");
        Require(sequence.OwnerTable == 0 || _catalog.FindView(sequence.OwnerTable) is not null
            || _catalog.FindTable(sequence.OwnerTable)?.Columns.Any(column => column.Id == sequence.OwnerColumn) == true,
            sequence.Name, "sequence is owned by a column that does not exist");
    }

    private void CheckDefined(SchemaObject defined)
    {
        string kind = KindOf(defined), name = defined.Name;
        RequireUnique(name, defined switch
        {
            Routine routine => $"{routine.IsCallable} {string.Join(' ', routine.InputTypes)}",
            UserType => "type",
            _ => kind,
        });
        switch (defined)
        {
            case UserType type:
                Require(type.Parts.All(part => HasRelationOf(part.Type)), name, $"{kind} uses a type that does not exist");
                break;
            case Routine routine when routine.Parameters.Select(static each => each.Type).Append(routine.Result).All(IsType):
                Require(routine.Parts.All(part => IsRoutine(part.Oid) || IsType(part.Oid)),
                    name, $"{kind} uses an object that does not exist");
                break;
            case Routine:
                Report(name, $"{kind} uses a type that does not exist");
                break;
            case EventTrigger trigger:
                Require(IsRoutine(trigger.Function), name, "trigger calls a function that does not exist");
                break;
        }
    }

    private bool IsRole(uint oid) => oid == Role.Public || _catalog.Security.Find(oid) is not null;

    private bool IsRoutine(uint oid) => oid < Oids.FirstUserOid || _catalog.Defined.Routines.ContainsKey(oid);

    private bool IsRelation(long id) => id < Oids.FirstUserId || _catalog.Objects.TryGetRelation(Oids.Of(id), out _);

    private bool IsType(uint oid) => CatalogTypes.SourceOf(oid) < Oids.FirstUserOid || _catalog.Types.Find(oid) is not null;

    // A catalog with a stored type that is missing cannot be loaded at all, but a row type gets a placeholder.
    private bool HasRelationOf(uint type) => !StoredRowTypes.IsRowType(type) || IsType(type);

    private void RequireUnique(string name, string kind) =>
        Require(_names.Add((_current.Schema ?? "", name, kind)), name, "another object has the same name");

    private void CheckDefinition(DefinitionSite site, string owner) => Try(site.Name, site.Key.Kind switch
    {
        DefinitionKind.Query => "view",
        DefinitionKind.Body => owner,
        DefinitionKind.Generated => "generation expression",
        DefinitionKind.Rule => NamedObject.WordOf(_catalog.FindRules(site.Key.Owner)!.All.First(rule => rule.Id == site.Key.Part).Kind),
        var kind => kind.ToString().ToLowerInvariant(),
    }, () =>
    {
        if (context.Definitions.Resolve(site) is var now && !(DefinitionTable.Find(_catalog, site) ?? now).IsKeptBy(now))
            throw now.Fault ?? new SqlException(SqlState.UndefinedObject, "another object has taken a name that it uses");
    });

    // The binder trusts the catalog, so a broken one can fail with any exception.
    private void Try(string part, string kind, Action check)
    {
        try
        {
            check();
        }
        catch (SqlException error) when (error.SqlState == SqlState.InvalidObjectDefinition)
        {
            // DDL may create views and policies that refer to each other without end, as in PostgreSQL.
        }
        catch (Exception error) when (error is not (OperationCanceledException or OutOfMemoryException))
        {
            Report(part, $"{kind} refers to a missing or changed object: {error.Message}");
        }
    }

    private bool Require(bool holds, string part, string description)
    {
        if (!holds)
            Report(part, description);
        return holds;
    }

    private void Report(string part, string description) => _faults.Add(_current with { Part = part, Description = description });
}
