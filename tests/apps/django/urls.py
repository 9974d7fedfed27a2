"""The pages of the news site."""

import sys

from django.contrib import admin
from django.http import HttpResponse
from django.urls import path


def front_page(request):
    return HttpResponse("".join(f'<a href="/articles/{number}/">Article {number}</a>' for number in range(50)))


def article(request, number):
    return HttpResponse(f"<h1>Article {number}</h1>" + "<p>Nothing happened today.</p>" * 60)


urlpatterns = [
    path("", front_page),
    path("build", lambda request: HttpResponse(sys.argv[1])),
    path("articles/<int:number>/", article),
    path("admin/", admin.site.urls),
]
