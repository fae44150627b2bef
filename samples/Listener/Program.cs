// Prints the notes that a service of `dotnet new shardforge` announces. docs/template.md uses it.
// snippet: listener
using Microsoft.AspNetCore.Http.Connections;
using Microsoft.AspNetCore.SignalR.Client;

await using HubConnection hub = new HubConnectionBuilder()
    .WithUrl("http://127.0.0.1:8080/hub", HttpTransportType.WebSockets, options => options.SkipNegotiation = true)
    .Build();
await hub.StartAsync();
string own = await hub.InvokeAsync<string>("WhichCopy");

TaskCompletionSource done = new();
hub.On("note", (string text, string sender) =>
{
    if (sender != own && done.TrySetResult())
        Console.WriteLine($"The note \"{text}\" came from another copy.");
});
await done.Task;
// end
