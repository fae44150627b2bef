using Microsoft.AspNetCore.SignalR;

namespace WebService._1;

/// <summary>Clients of this hub get the message "note" for each new note, with its text and the copy that has saved it.</summary>
public sealed class NotesHub(IConfiguration settings) : Hub
{
    public static string NameCopy(IConfiguration settings) => settings["ShardForge:NodeId"] ?? "single";

    public string WhichCopy() => NameCopy(settings);
}
