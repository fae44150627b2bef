using ShardForge.Sql.Binder;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Planner;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;
using ShardForge.Sql.Types;
using ShardForge.Sql.Types.Overloads;

namespace ShardForge.Sql.Session.Procedures;

/// <summary>The types of a program's variables in one version of the catalog, for given types of the arguments. Immutable.</summary>
internal sealed class DeclaredTypes
{
    private readonly BlockProgram _program;
    private readonly IReadOnlyList<SqlType> _inputs;
    private readonly PlanContext? _plan;

    public DeclaredTypes(BlockProgram program, IReadOnlyList<SqlType> inputs, CatalogImage catalog, EvaluationContext evaluation)
    {
        (_program, _inputs, Catalog) = (program, inputs, catalog);
        _plan = new PlanContext(catalog, evaluation, new ParameterTable([], names: null));
        (Types, Modifiers, AreOpen) = (new SqlType[Count], new int[Count], new bool[Count]);
        int line = 1;
        try
        {
            foreach ((int slot, BlockVariable variable) in program.Variables.Index())
            {
                evaluation.GetCancellation().ThrowIfCancellationRequested();
                line = Math.Max(line, variable.Line);
                (_, SqlType type, Modifiers[slot]) = variable.Resolve(this);
                Types[slot] = variable.Line > 0 && (type.Element ?? type) is { IsPseudo: true, Fields: null } && type != SqlTypes.Record
                    && type != SqlTypes.CString.Array
                    ? throw new SqlException(SqlState.FeatureNotSupported, $"variable \"{variable.Name}\" has pseudo-type {type}") : type;

                // A variable without a collation of its own has that of the call's arguments.
                if (type.Collation is null && inputs.FirstOrDefault(static input => input.Collation is not null) is { } collated)
                    type = type.WithCollation(collated.Collation);
                Types[slot] = CollationBinder.Collate(_plan, type, variable.Collation);
                AreOpen[slot] = type is { IsRow: true, Fields: null, Parent: null } || type == SqlTypes.Any;
            }

            program.TypeChecks.ForEach(check => check(Types));
        }
        catch (SqlException error)
        {
            throw BlockErrors.OfCompilation(error, program.Routine, line);
        }

        _plan = null;
    }

    public CatalogImage Catalog { get; }

    public SqlType[] Types { get; }

    public int[] Modifiers { get; }

    /// <summary>Whether each variable takes the type of its value, as a <c>record</c> does.</summary>
    public bool[] AreOpen { get; }

    private int Count => _program.Variables.Count;

    public TypeField Of(TypeReference reference)
    {
        SqlType type = _plan!.Types.Resolve(reference);
        return new TypeField("", type, TypeModifier.Encode(type, reference));
    }

    public TypeField OfVariable(int slot) => new("", Types[slot], Modifiers[slot]);

    public TypeField OfColumn(ObjectName name)
    {
        Authorization.CheckQualifier(_plan!, name.Catalog);
        ColumnEntry column = _plan!.Types.GetColumn(name);
        return new TypeField("", column.Type, column.Modifier);
    }

    /// <summary>Resolves <c>%rowtype</c>. A system relation has no row type of its own, so it gets an anonymous one.</summary>
    public TypeField OfRow(ObjectName name)
    {
        Authorization.CheckQualifier(_plan!, name.Schema);
        RelationEntry relation = new ObjectFinder(_plan!).Get(ObjectKind.Table, name).Relation!;
        return new TypeField("", CatalogTypes.RowOidOf(relation) is > 0 and uint oid ? Catalog.Types.Get(oid)
            : RowShapes.Create([.. relation.Columns.Select(static column => new TypeField(column.Name, column.Type, column.Modifier))]));
    }

    /// <summary>Resolves a parameter or result type. Calls with different anonymous rows share it, so it has no fields.</summary>
    public TypeField OfRoutine(uint oid)
    {
        SqlType type = Catalog.Types.Get(oid);
        if (PolymorphicTypes.Is(type) && PolymorphicTypes.Resolve(
            [.. _program.Routine!.InputTypes.Select(Catalog.Types.Get)], _inputs, type, out SqlType actual) is not null)
            type = Catalog.Types.Get(actual.Oid);
        return new TypeField("", type);
    }
}
