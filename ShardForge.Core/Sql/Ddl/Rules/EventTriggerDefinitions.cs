using ShardForge.Sql.Catalog;
using ShardForge.Sql.Catalog.Security;
using ShardForge.Sql.Catalog.Sessions;
using ShardForge.Sql.Ddl.Security;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Ddl.Rules;

/// <summary>Runs CREATE and ALTER EVENT TRIGGER. Such a trigger runs as whoever runs the DDL, so only a superuser may own one.</summary>
internal sealed class EventTriggerDefinitions(DdlContext context)
{
    public async ValueTask CreateAsync(CreateEventTrigger create)
    {
        if (!context.Evaluation.Server!.User.IsSuperuser)
            throw AccessErrors.Denied($"permission denied to create event trigger \"{create.Name}\"");
        if (create.Event == "login")
            throw SqlException.NotSupported("An event trigger on login");
        if (create.Event is not (EventTrigger.CommandStart or EventTrigger.CommandEnd or EventTrigger.Drop or EventTrigger.Rewrite))
            throw new SqlException(SqlState.SyntaxError, $"unrecognized event name \"{create.Event}\"");
        if (create.Filters.FirstOrDefault(static filter => filter.Name != "tag") is { } other)
            throw new SqlException(SqlState.SyntaxError, $"unrecognized filter variable \"{other.Name}\"");
        if (create.Filters.Count > 1)
            throw new SqlException(SqlState.SyntaxError, "filter variable \"tag\" specified more than once");
        string[] tags = [.. create.Filters.SelectMany(static filter => filter.Values).Select(tag => EventTags.Check(tag, create.Event))];
        RequireFree(create.Name);
        Routine function = context.CreatePlan().FindRoutines(create.Function).FirstOrDefault(static each => !each.InputTypes.Any())
            ?? throw new SqlException(SqlState.UndefinedFunction, $"function {create.Function}() does not exist");
        if (function.Result != SqlTypes.EventTrigger.Oid)
            throw new SqlException(SqlState.InvalidObjectDefinition, $"function {create.Function} must return type event_trigger");
        context.Change.UsedObjects.Add(function.Oid);
        context.Change.Put(new EventTrigger(context.Change.TakeId(), create.Name, create.Event, function.Oid) { Tags = tags });
        context.Change.Finish();
    }

    public void Alter(EventTrigger trigger, AlterAction action)
    {
        switch (action)
        {
            case SetTriggerMode set:
                context.Change.Put(trigger with { Mode = set.Mode });
                break;
            case RenameTo rename:
                RequireFree(rename.NewName);
                context.Change.Put(trigger with { Name = rename.NewName });
                break;
            case SetOwner set:
                CheckOwner(NamedObject.Of(trigger), context.Evaluation.Server!.GetRole(set.Owner));
                new Ownership(context).Give(NamedObject.Of(trigger), set.Owner);
                break;
            default:
                throw new SqlException(SqlState.SyntaxError, "an event trigger has no schema", action.Position);
        }
    }

    public static void CheckOwner(NamedObject item, Role owner)
    {
        if (item.Kind == ObjectKind.EventTrigger && !owner.IsSuperuser)
            throw AccessErrors.Denied($"permission denied to change owner of event trigger \"{item.Name}\"");
    }

    private void RequireFree(string name)
    {
        if (context.Catalog.Defined.EventTriggers.Any(each => each.Name == name))
            throw new SqlException(SqlState.DuplicateObject, $"event trigger \"{name}\" already exists");
    }
}
