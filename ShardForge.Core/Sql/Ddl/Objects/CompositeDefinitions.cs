using ShardForge.Sql.Binder;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Ddl.Objects;

/// <summary>Runs CREATE TYPE … AS (…), ADD ATTRIBUTE and RENAME ATTRIBUTE. Fields are stored by position, so no row is rewritten.</summary>
internal sealed class CompositeDefinitions(DdlContext context)
{
    public void Create(UserType type, IReadOnlyList<ColumnDefinition> fields) => context.Change.Put(fields.Aggregate(type, Add));

    public void Alter(UserType type, IReadOnlyList<AlterAction> actions)
    {
        foreach (AlterAction action in actions)
            type = action is AddColumn add ? Add(type, add.Column) : Rename(type, (RenameColumn)action);
        new StoredTexts(context).RewriteValues(type, actions[0] as RenameColumn);
        context.Change.Put(type);
    }

    private UserType Add(UserType type, ColumnDefinition field)
    {
        SizeLimits.CheckColumns(type.Parts.Count + 1);
        RequireFree(type, field.Name);
        SqlType fieldType = Authorization.CheckType(context.Evaluation, context.CreatePlan().Types.Resolve(field.Type));
        if (fieldType.Contains(type.Oid))
            throw new SqlException(SqlState.InvalidTableDefinition, $"composite type {type.Name} cannot be made a member of itself");
        context.Change.RequireStorable(field.Name, fieldType);
        return type with { Parts = [.. type.Parts, new TypePart(field.Name, fieldType.Oid, TypeModifier.Encode(fieldType, field.Type))] };
    }

    private static UserType Rename(UserType type, RenameColumn rename)
    {
        if (!type.Parts.Any(part => part.Name == rename.Column))
            throw new SqlException(SqlState.UndefinedColumn, $"column \"{rename.Column}\" does not exist");
        RequireFree(type, rename.NewName);
        return type with
        {
            Parts =
            [.. type.Parts.Select(part => part.Name == rename.Column ? part with { Name = rename.NewName } : part)]
        };
    }

    private static void RequireFree(UserType type, string name)
    {
        if (type.Parts.Any(part => part.Name == name))
            throw new SqlException(SqlState.DuplicateColumn, $"column \"{name}\" of relation \"{type.Name}\" already exists");
    }
}
